//! Tests reading the write-ahead log across files and restarts, and its handling of damage.

use quorate_protocol::segment::Head;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::PbftFetch;
use quorate_testkit::{Cluster, FakeVerifier, fake_signature};

use super::*;

/// A member that is a quorum by itself.
fn open(dir: &Path) -> io::Result<(Replica, Writer)> {
    let cluster = Cluster::new(1, 1);
    let key = cluster.key(0, KeyRole::Node).clone();
    let mut replica = Replica::new(quorate_pbft::Config {
        rules: cluster.rules().clone(),
        base: BASE,
        own: 0,
        signer: Arc::new(move |domain, statement| fake_signature(&key, domain, statement)),
        verifier: Arc::new(FakeVerifier),
        view_timeout_ms: 2_000,
        challenge: [0; 32],
        started_ms: 0,
    });
    Writer::open(dir, &mut replica).map(|writer| (replica, writer))
}

const BASE: Head = Head {
    number: 7,
    digest: [7; 32],
};

fn order((replica, writer): &mut (Replica, Writer), len: usize) {
    // The log is compressed, so only bytes without a pattern fill a file.
    let (mut batch, seed) = (vec![0; len], replica.head().number.to_le_bytes());
    let mut stream = blake3::Hasher::new().update(&seed).finalize_xof();
    stream.fill(&mut batch);
    replica.submit(0, batch.into()).unwrap();
    writer.write(replica.step(0).records, replica).unwrap();
}

#[test]
fn segments_are_read_and_served_across_files_and_starts() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let mut member = open(dir.path()).unwrap();
        assert!(open(dir.path()).is_err(), "it runs once");
        (0..35).for_each(|_| order(&mut member, 1 << 20));
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    let (replica, writer) = open(dir.path()).unwrap();
    for reader in [&*writer.reader, &Reader::new(dir.path().to_owned())] {
        let next = |head: Head, number| {
            assert_eq!(
                reader
                    .serve(&PbftFetch {
                        number,
                        digests: Vec::new()
                    })
                    .unwrap()
                    .len(),
                1
            );
            head.next(&reader.segments(number).unwrap()[0])
        };
        assert_eq!((8..78).fold(BASE, next), replica.head());
    }
}

#[test]
fn a_torn_end_is_cut_off_and_damage_before_it_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (mut member, path) = (open(dir.path()).unwrap(), path_of(dir.path(), BASE.number));
    let [one, two] = [(); 2].map(|()| {
        order(&mut member, 10);
        fs::read(&path).unwrap()
    });
    drop(member);
    for cut in (one.len()..two.len() - 1).step_by(7) {
        for zeros in [0, two.len() - cut] {
            fs::write(&path, [&two[..cut], &vec![0; zeros]].concat()).unwrap();
            order(&mut open(dir.path()).unwrap(), 10);
            assert_eq!(open(dir.path()).unwrap().0.head().number, 9, "{cut}");
        }
    }
    // Zeros where a header was are not a torn end if a whole group follows.
    fs::write(&path, &two).unwrap();
    order(&mut open(dir.path()).unwrap(), 10);
    let mut zeroed = fs::read(&path).unwrap();
    zeroed[one.len()..][..GROUP_HEAD].fill(0);
    fs::write(&path, &zeroed).unwrap();
    let refused = open(dir.path()).err().unwrap().to_string();
    assert!(
        refused.contains(&format!("damaged at byte {}", one.len())),
        "{refused}"
    );
    assert_eq!(fs::read(&path).unwrap(), zeroed);
    for at in (0..one.len()).step_by(3) {
        let mut damaged = two.clone();
        damaged[at] ^= 4;
        fs::write(&path, damaged).unwrap();
        assert!(
            open(dir.path())
                .err()
                .unwrap()
                .to_string()
                .contains("damaged"),
            "{at}"
        );
    }
}
