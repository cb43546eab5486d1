//! Tests the file of people, also together with other accounts and earlier releases.

use super::*;

fn invite(store: &Store, name: &str) -> String {
    let url = "https://example.org".parse().unwrap();
    store.invite(name, "approver", &url, 0).unwrap().unwrap()
}

fn key(number: u8) -> Passkey {
    Passkey {
        credential_id: vec![number],
        algorithm: -7,
        public_key: vec![number],
        counter: 0,
        is_backed_up: true,
        transports: "usb".into(),
    }
}

fn enrol(store: &Store, token: &str, number: u8) -> Person {
    assert!(store.register(token, &key(number), 0).unwrap());
    let person = store.with_credential(&[number], 0).unwrap().unwrap();
    assert!(store.activate(&person, number.into()).unwrap());
    person
}

/// `old` runs the statements of the release 0.1.0-p9.
#[test]
fn an_earlier_release_shares_the_file_and_a_removal_by_either_holds_in_both() {
    let dir = tempfile::tempdir().unwrap();
    let old = Connection::open(dir.path().join(quorate_files::PEOPLE)).unwrap();
    let run = |sql: &str| old.execute_batch(sql).unwrap();
    run("PRAGMA foreign_keys = 1; PRAGMA trusted_schema = 0;
        CREATE TABLE IF NOT EXISTS person (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE COLLATE NOCASE,
          role TEXT NOT NULL, url TEXT NOT NULL, since_ms INTEGER NOT NULL, invitation BLOB UNIQUE,
          credential BLOB UNIQUE, algorithm INTEGER, public_key BLOB, counter INTEGER, is_active INTEGER NOT NULL DEFAULT 0);
        CREATE TABLE IF NOT EXISTS session (hash BLOB PRIMARY KEY,
          person INTEGER NOT NULL REFERENCES person ON DELETE CASCADE, expires_ms INTEGER NOT NULL);
        INSERT INTO person VALUES (7, 'ann', 'approver', 'https://example.org/', 0, NULL, x'01', -7, x'01', 0, 1)");
    let seen = || {
        let sql = "SELECT id, credential, (SELECT count(*) FROM session WHERE person = id) FROM person WHERE is_active";
        old.query_row(sql, [], |row| <(i64, [u8; 1], u8)>::try_from(row))
            .unwrap()
    };
    let store = Store::open(dir.path(), dir.path()).unwrap();
    let first = store.with_credential(&[1], 0).unwrap().unwrap();
    let spare = || store.invite_spare("Ann", 0).unwrap();
    let same_key = Passkey {
        credential_id: vec![9],
        ..key(1)
    };
    let same_id = Passkey {
        credential_id: vec![1],
        ..key(9)
    };
    for copy in [same_key, same_id] {
        assert!(!store.register(&spare().unwrap(), &copy, 0).unwrap());
    }
    assert!(!store.remove_passkey(&first).unwrap());
    let spares = Vec::from_iter((2..=8).map(|it| enrol(&store, &spare().unwrap(), it)));
    assert_eq!(spare(), None);
    store.start_session(&spares[1], 0).unwrap();
    run("INSERT INTO session VALUES (x'00', 7, 1)");
    assert_eq!(seen(), (7, [1], 2));

    assert!(store.remove_passkey(&first).unwrap() && store.remove_passkey(&spares[6]).unwrap());
    assert_eq!(seen(), (spares[0].id.cast_signed(), [2], 0));
    assert_eq!(
        store.active().unwrap(),
        spares[..6].iter().map(|it| it.id).collect()
    );
    run(&format!("DELETE FROM person WHERE id = {}", seen().0));
    enrol(&store, &invite(&store, "ann"), 3);
    assert_eq!(store.all(0).unwrap().len(), 1);
}

#[test]
fn invitations_and_sessions_expire_and_a_person_has_few_sessions() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path(), dir.path()).unwrap();
    assert!(store.all(0).unwrap().is_empty() && !dir.path().join(quorate_files::PEOPLE).exists());
    let token = invite(&store, "ann");
    assert!(store.invited(&token, INVITATION_MS).unwrap().is_none());
    let ann = store.invited(&token, INVITATION_MS - 1).unwrap().unwrap();
    assert_eq!(ann.view(INVITATION_MS).state(), PersonState::Expired);
    let all = Vec::from_iter((0..17).map(|now_ms| store.start_session(&ann, now_ms).unwrap()));
    let works = |at: usize, now_ms| store.in_session(&all[at], now_ms).unwrap().is_some();
    assert!(!works(0, 20) && works(1, SESSION_MS) && !works(1, SESSION_MS + 1));
}

#[test]
fn a_second_account_shares_the_people_whichever_node_starts_first() {
    let [first, second, shared] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let own = Store::open(first.path(), first.path()).unwrap();
    for (name, key) in [("ann", 1), ("ben", 3)] {
        enrol(&own, &invite(&own, name), key);
        enrol(&own, &own.invite_spare(name, 0).unwrap().unwrap(), key + 1);
    }
    let added = Store::open(shared.path(), second.path()).unwrap();
    invite(&added, "ben");
    let store = Store::open(shared.path(), first.path()).unwrap();
    // The other Ben gets none of the first one's passkeys.
    assert_eq!(added.all(0).unwrap().len(), 3);
    let ann = view(&store.named("ANN", 0).unwrap(), 0).unwrap();
    assert!(ann.passkeys[1].backed_up);
    added.remove("ANN").unwrap();
    let restarted = Store::open(shared.path(), first.path()).unwrap();
    assert!(restarted.named("ann", 0).unwrap().is_empty());
}
