//! Tests that keystores from the specification and from wallets open, and that invalid keystores
//! give useful errors.

use super::*;

/// Made by ethers 5.4, which writes "Crypto". Its password is "correct horse".
const OF_ETHERS: &str = r#"{"address":"5ee17b28e78315be67cd69cd146b2c6f079564a8","id":"9022064c-6369-4f7b-b7fb-4afef173ea0e","version":3,"Crypto":{"cipher":"aes-128-ctr","cipherparams":{"iv":"4630f6414597dd6a9d5a2d346c5a17ea"},"ciphertext":"e03a5f09db77d569e6d33646b0ab4bf4916777c6b70ce8f72b44010e49e58204","kdf":"scrypt","kdfparams":{"salt":"3d29ec8dd48ee0ea749b3494cb771736a233118e160fe20bfefced0de46252b8","n":4096,"dklen":32,"p":1,"r":8},"mac":"3dfc3eca86428b4f7e0a85be82dc90ea68c9bc7a879ef3e616d8255cfd30dc9a"}}"#;

/// One that is quick to open, and what `change` makes of it.
fn changed(change: impl FnOnce(&mut Value)) -> Result<EthereumKey, KeystoreError> {
    let mut file: Value = serde_json::from_str(OF_ETHERS).unwrap();
    change(&mut file);
    open(&file.to_string(), b"correct horse")
}

fn address(opened: Result<EthereumKey, KeystoreError>) -> String {
    opened.unwrap().address().to_string()
}

/// The test vectors of the Web3 Secret Storage Definition.
#[test]
fn the_definition_s_own_keystores_open() {
    let crypto = [
        json!({
            "cipher": "aes-128-ctr",
            "cipherparams": { "iv": "6087dab2f9fdbbfaddc31a909735c1e6" },
            "ciphertext": "5318b4d5bcd28de64ee5559e671353e16f075ecae9f99c7a79a38af5f869aa46",
            "kdf": "pbkdf2",
            "kdfparams": {
                "c": 262144,
                "dklen": 32,
                "prf": "hmac-sha256",
                "salt": "ae3cd4e7013836a3df6bd7241b12db061dbe2c6785853cce422d148a624ce0bd",
            },
            "mac": "517ead924a9d0dc3124507e3393d175ce3ff7c1e96529c6c555ce9e51205e9b2",
        }),
        json!({
            "cipher": "aes-128-ctr",
            "cipherparams": { "iv": "83dbcc02d8ccb40e466191a123791e0e" },
            "ciphertext": "d172bf743a674da9cdad04534d56926ef8358534d458fffccd4e6ad2fbde479c",
            "kdf": "scrypt",
            "kdfparams": {
                "dklen": 32,
                "n": 262144,
                "p": 8,
                "r": 1,
                "salt": "ab0c7876052600dd703518d6fc3fe8984592145b591fc8fb5c6d43190334ba19",
            },
            "mac": "2103ac29920d71da29f15d75b4a16dbe95cfd7ff8faea1056c33131d846e3097",
        }),
    ];
    for crypto in crypto {
        let file = json!({ "crypto": crypto, "version": 3 }).to_string();
        let key = open(&file, b"testpassword").unwrap();
        let secret = "7a28b5ba57c53603b0b07b56bba752f7784bf506fa95edc395f5cf6c7514fe9d";
        assert_eq!(hex::encode(key.0.to_bytes()), secret);
    }
}

#[test]
fn wallets_write_keystores_in_their_own_ways() {
    let owner = "0x5EE17b28e78315be67cD69Cd146b2c6f079564A8";
    assert_eq!(address(changed(|_| ())), owner);
    let address_is = |said: Value| changed(|file| file["address"] = said);
    assert_eq!(address(address_is(owner.into())), owner);
    assert_eq!(address(address_is("".into())), owner);
    assert_eq!(address(address_is(Value::Null)), owner);
    let bare = changed(|file| {
        let file = file.as_object_mut().unwrap();
        file.retain(|name, _| name == "Crypto");
    });
    assert_eq!(address(bare), owner);
    let shouted = OF_ETHERS.to_uppercase().replace("0X", "0x");
    assert_eq!(address(open(&shouted, b"correct horse")), owner);
}

#[test]
fn a_keystore_that_is_not_right_says_what_is_wrong() {
    let wrong = open(OF_ETHERS, b"Correct horse").unwrap_err();
    assert_eq!(wrong, KeystoreError::Password);
    use KeystoreError::{Costly, Field, Unknown};
    let refused = |change: fn(&mut Value)| changed(change).unwrap_err();
    let unknown = |name, found: &str, known| Unknown {
        name,
        found: found.into(),
        known,
    };
    assert_eq!(
        refused(|file| file["version"] = 4.into()),
        unknown("version", "4", "3")
    );
    assert_eq!(
        refused(|file| file["Crypto"]["kdf"] = "argon2id".into()),
        unknown("kdf", "argon2id", "scrypt or pbkdf2")
    );
    assert_eq!(
        refused(|file| file["Crypto"]["cipher"] = "aes-128-cbc".into()),
        unknown("cipher", "aes-128-cbc", "aes-128-ctr")
    );
    assert_eq!(refused(|file| *file = json!({})), Field("crypto"));
    assert_eq!(open("{", b"").unwrap_err(), Field("crypto"));
    let mac = refused(|file| file["Crypto"]["mac"] = "zz".into());
    assert_eq!(mac, Field("mac"));
    let iv = refused(|file| file["Crypto"]["cipherparams"]["iv"] = "46".into());
    assert_eq!(iv, Field("iv"));
    let other = refused(|file| file["address"] = "00".repeat(20).into());
    assert!(matches!(other, KeystoreError::Address { .. }), "{other}");

    // Each of these would take minutes, or all memory.
    for (name, value) in [("n", 1_u64 << 40), ("r", 1 << 31), ("p", 1 << 31)] {
        let params = |file: &mut Value| file["Crypto"]["kdfparams"][name] = value.into();
        assert_eq!(changed(params).unwrap_err(), Costly, "{name}");
    }
    let rounds = refused(|file| {
        file["Crypto"]["kdf"] = "pbkdf2".into();
        file["Crypto"]["kdfparams"]["prf"] = "hmac-sha256".into();
        file["Crypto"]["kdfparams"]["c"] = u64::MAX.into();
    });
    assert_eq!(rounds, Costly);
    for (name, value) in [("n", 0), ("n", 4097), ("r", 0), ("p", 0), ("dklen", 16)] {
        let params = |file: &mut Value| file["Crypto"]["kdfparams"][name] = value.into();
        assert_eq!(changed(params).unwrap_err(), Field(name), "{name}");
    }
}

#[test]
fn an_id_is_a_random_uuid() {
    assert_eq!(uuid(&[0xff; 16]), "ffffffff-ffff-4fff-8fff-ffffffffffff");
}
