//! A revocation outlasts the list that it came in, and ends only with its CA.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_tls::identity::PersonRole;
use quorate_tls::pki::{self, PersonFiles, PkiError, Renew, Validity};
use quorate_tls::{ClientTls, DialOptions, ExpectedPeer, TlsError, TlsMaterial, TlsPaths};

use crate::common::*;

fn memory(world: &World) -> PathBuf {
    world.path().join("data/revoked-certificates.txt")
}

fn start(world: &World, paths: &TlsPaths) -> Arc<TlsMaterial> {
    TlsMaterial::load_remembering(paths.clone(), memory(world)).unwrap()
}

async fn is_let_in(caller: &Arc<ClientTls>, material: &Arc<TlsMaterial>) -> bool {
    let node = Node::start(material.clone()).await;
    let options = DialOptions::default();
    let channel = quorate_tls::connect(caller, &node.dial_addr(), ExpectedPeer::any(), options);
    check(&channel.unwrap()).await.is_ok()
}

/// The files of a node whose list revokes Ann, and Ann's own files.
fn revoke_ann(world: &World) -> (TlsPaths, PersonFiles) {
    let ann = world.issue("node1", PersonRole::Approver, "ann");
    let mut paths = world.paths("node1");
    let revoked = [serial_of(&ann.cert)];
    paths.crl = Some(world.crl(&world.clients_ca("node1"), &revoked, Validity::leaf()));
    (paths, ann)
}

#[tokio::test]
async fn a_person_stays_out_when_the_list_is_replaced_or_removed() {
    let world = World::new(&["node1"]);
    let (mut paths, ann) = revoke_ann(&world);
    let serial = serial_of(&ann.cert);
    let ann = world.person(&ann);
    let ben = world.person(&world.issue("node1", PersonRole::Approver, "ben"));
    let running = start(&world, &paths);
    assert_eq!(running.lost_revocations(), []);
    let keeps_ann_out = async |material: &Arc<TlsMaterial>| {
        assert!(!is_let_in(&ann, material).await);
        assert!(is_let_in(&ben, material).await);
        assert_eq!(material.lost_revocations()[0].serial, serial);
        // The engine drops her earlier approvals by this list.
        assert_eq!(material.client_authorities().revoked[0].0, serial);
    };

    // An older list of her CA, and then only the list of another CA.
    for ca in [world.clients_ca("node1"), world.ca()] {
        world.crl(&ca, &[], Validity::leaf());
        running.reload().unwrap();
        keeps_ann_out(&running).await;
        keeps_ann_out(&start(&world, &paths)).await;
    }
    paths.crl = None;
    keeps_ann_out(&start(&world, &paths)).await;

    let revoked = [serial.clone()];
    world.crl(&world.clients_ca("node1"), &revoked, Validity::leaf());
    running.reload().unwrap();
    assert_eq!(running.lost_revocations(), []);
}

#[test]
fn a_revoked_key_gets_no_new_certificate_when_the_list_is_lost() {
    let world = World::new(&["node1"]);
    let (paths, ann) = revoke_ann(&world);
    let ben = world.issue("node1", PersonRole::Approver, "ben");
    start(&world, &paths);
    let (ca_cert, ca_key) = world.clients_ca("node1");
    let renew = |person: &PersonFiles| {
        pki::renew(&Renew {
            cert: person.cert.clone(),
            ca_cert: ca_cert.clone(),
            ca_key: ca_key.clone(),
            crl: None,
            memories: vec![world.path().join("no such file"), memory(&world)],
            new_key: None,
            out: person.cert.clone(),
            validity: Validity::leaf(),
        })
    };
    assert!(matches!(renew(&ann), Err(PkiError::Revoked(_))));
    renew(&ben).unwrap();
}

#[tokio::test]
async fn a_revoked_node_is_neither_accepted_nor_dialled_and_does_not_start() {
    let world = World::new(&["node1", "node2"]);
    let revoked = world.material("node2");
    let mut paths = world.paths("node1");
    paths.crl = Some(world.crl(&world.ca(), &[revoked.own().serial], Validity::leaf()));
    start(&world, &paths);

    let restarted = start(&world, &world.paths("node1"));
    assert!(!is_let_in(&revoked.client(), &restarted).await);
    assert!(!is_let_in(&restarted.client(), &revoked).await);
    let error = TlsMaterial::check(world.paths("node2"), memory(&world)).unwrap_err();
    assert!(matches!(error, TlsError::OwnRevoked(_)), "{error}");
}

#[tokio::test]
async fn the_revocations_of_a_ca_end_with_it_and_return_with_it() {
    let world = World::new(&["node1"]);
    let (paths, ann) = revoke_ann(&world);
    start(&world, &paths);

    let successor = World::new(&["node1"]);
    let replaced = TlsPaths {
        clients_ca: Some(successor.clients_ca("node1").0),
        ..world.paths("node1")
    };
    let material = start(&world, &replaced);
    assert_eq!(material.lost_revocations(), []);
    let new_ann = world.person(&successor.issue("node1", PersonRole::Approver, "ann"));
    assert!(is_let_in(&new_ann, &material).await);

    let old_ca_again = start(&world, &world.paths("node1"));
    assert!(!is_let_in(&world.person(&ann), &old_ca_again).await);
}

#[test]
fn a_list_takes_effect_although_it_cannot_be_stored_and_a_damaged_file_is_named() {
    let world = World::new(&["node1"]);
    let (paths, _) = revoke_ann(&world);
    TlsMaterial::check(paths.clone(), memory(&world)).unwrap();
    assert!(!memory(&world).exists());

    let obstacle = world.path().join("data");
    std::fs::write(&obstacle, "").unwrap();
    let material = start(&world, &paths);
    assert!(material.revocations_not_stored().is_some());
    std::fs::remove_file(obstacle).unwrap();
    material.reload().unwrap();
    assert_eq!(material.revocations_not_stored(), None);

    let text = std::fs::read_to_string(memory(&world)).unwrap();
    std::fs::write(memory(&world), text + "half a line").unwrap();
    let error = TlsMaterial::load_remembering(paths, memory(&world)).unwrap_err();
    assert!(error.to_string().contains("line 4 is damaged"), "{error}");
}
