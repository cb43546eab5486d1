//! Gives one person several passkeys, and reads what the settings show.

use quorate_grpc::v1::policy_service_client::PolicyServiceClient;

use super::*;
use crate::common::passkey::sha256;

pub(super) async fn add(site: &Site, ben: &Person, passkey: Passkey) -> Person {
    let (mut operator, mut gateway) = (site.people("operator"), site.people("gateway"));
    let wanted = wire::AddPasskeyRequest { name: "Ben".into() };
    let own = gateway.add_passkey(ben.says(wanted.clone())).await;
    refused(own, Code::PermissionDenied, "WRONG_ROLE");
    let added = operator.add_passkey(wanted).await.unwrap().into_inner();
    let link = added.invitation.unwrap().link;
    let mut open = async || {
        let token = passkey.registration(&link).token;
        let found = gateway.get_invitation(wire::GetInvitationRequest { token });
        found.await.unwrap().into_inner()
    };
    let (found, again) = (open().await, open().await);
    assert_ne!(found.user_id, again.user_id);
    assert_eq!(found.excluded[0].id, ben.passkey.id());

    let other = gateway.register_attestation(passkey.attestation(&link, b"other"));
    fails(other.await, "BAD_PASSKEY", "another challenge");
    let new = passkey.attestation(&link, &found.challenge);
    let cut = new.attestation_object[..90].to_vec();
    for attestation_object in [
        vec![],
        cut,
        vec![0x81; 9_000],
        vec![0xc1; 9_000],
        vec![0x9b; 99],
    ] {
        let broken = wire::RegisterAttestationRequest {
            attestation_object,
            ..new.clone()
        };
        fails(
            gateway.register_attestation(broken).await,
            "BAD_PASSKEY",
            "no readable",
        );
    }
    let done = gateway.register_attestation(new).await.unwrap();
    let (name, code) = ("ben".into(), done.into_inner().registration.unwrap().code);
    fails(site.sign_in(&passkey).await, "NOT_ACTIVATED", &code);
    let waiting = passkeys(site, ben).await.pop().unwrap();
    assert!(waiting.backed_up && waiting.code.is_empty());
    let activation = wire::ActivatePersonRequest { name, code };
    operator.activate_person(activation).await.unwrap();
    let session = site.sign_in(&passkey).await.unwrap();
    Person { passkey, session }
}

/// All passkeys that a person can see.
pub(super) async fn passkeys(site: &Site, person: &Person) -> Vec<wire::Passkey> {
    let request = person.says(wire::ListColleaguesRequest {});
    let all = site.people("gateway").list_colleagues(request).await;
    let all = all.unwrap().into_inner().people;
    assert!(
        all.iter()
            .map(|it| &it.name)
            .eq(["ann", "ben", "cleo", "dana"])
    );
    all.into_iter().flat_map(|it| it.passkeys).collect()
}

pub(super) async fn count_once_and_are_removed_singly(site: &Site, ben: &Person) {
    let mut spares = Vec::new();
    for passkey in Passkey::all() {
        spares.push(add(site, ben, passkey).await);
    }
    let listed = passkeys(site, ben).await;
    assert!(listed.len() == 4 && listed.iter().all(|it| !it.backed_up));
    let (first, second) = (site.request("first").await, site.request("second").await);
    let wanted = ben.says(wire::CreateChallengeRequest {
        requests: vec![first.clone()],
        overruled: Vec::new(),
    });
    let offer = site.people("gateway").create_challenge(wanted).await;
    assert_eq!(
        offer.unwrap().get_ref().credentials[3].transports,
        ["usb", "nfc"]
    );
    site.approve(ben, &first).await;
    for spare in &spares {
        // Any passkey works in any session of its person.
        let assertion = site.signed(spare, &first).await;
        let held = site.send(ben, &assertion).await.unwrap().payment.unwrap();
        assert_eq!((held.needed_people, held.approved_by_people.len()), (1, 1));
        if site.0.config(0).storage.postgres_url.is_none() {
            let audit = rusqlite::Connection::open(site.0.shared().join("audit.db")).unwrap();
            let sql = "SELECT public_key FROM passkey_approvals WHERE signature = ?1";
            let read = async || {
                audit.query_row(sql, [&assertion.signature], |row| row.get::<_, Vec<u8>>(0))
            };
            let key = again_while(|_| true, read).await;
            assert_eq!(sha256(&key.unwrap()), spare.passkey.id());
        }
    }
    site.approve(&spares[0], &second).await;

    let remove = async |at: usize| {
        let (name, code) = ("ben".into(), listed[at].code.clone());
        let request = wire::RemovePasskeyRequest { name, code };
        site.people("operator").remove_passkey(request).await
    };
    remove(0).await.unwrap();
    fails(remove(0).await, "WRONG_CODE", "people list");
    refused(
        site.caller(ben).await,
        Code::Unauthenticated,
        "SESSION_ENDED",
    );
    fails(site.sign_in(&ben.passkey).await, "BAD_PASSKEY", "removed");
    assert!(site.payment("first").await.approved_by_people.is_empty());
    remove(2).await.unwrap();
    assert_eq!(site.payment("second").await.approved_by_people, ["ben"]);
    remove(1).await.unwrap();
    assert!(site.payment("second").await.approved_by_people.is_empty());
    fails(remove(3).await, "LAST_PASSKEY", "people remove ben");
    site.sign_in(&spares[2].passkey).await.unwrap();
}

pub(super) async fn the_policy_is_described_and_a_pause_voids_challenges(
    site: &Site,
    ann: &Person,
) {
    let mut policy = PolicyServiceClient::new(site.channel("gateway"));
    let said = policy.describe_policy(wire::DescribePolicyRequest {}).await;
    let rule = said.unwrap().into_inner().rules.remove(0).text;
    assert!(rule.contains("any 2 of ann, ben and cleo, by passkey"));
    let kept = site.signed(ann, &site.request("paused").await).await;
    policy
        .pause(ann.says(wire::PauseRequest::default()))
        .await
        .unwrap();
    fails(site.send(ann, &kept).await, "STALE_CHALLENGE", "pause");
}
