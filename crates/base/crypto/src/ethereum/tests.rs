//! Tests reading and writing Ethereum key files and password files.

use std::os::unix::fs::PermissionsExt;

use super::*;

const SECRET: &str = "e973e4cbdf8ef3c1a4eaa4b05d7d85fd69ad6dbd7ef64370c3013dd3f6f1e883";
const OWNER: &str = "0x5EE17b28e78315be67cD69Cd146b2c6f079564A8";

struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn put(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.0.path().join(name);
        file::write_atomic(&path, bytes.as_ref(), file::SECRET).unwrap();
        path
    }

    fn key(&self, bytes: impl AsRef<[u8]>) -> Result<EthereumKey, EthereumKeyError> {
        EthereumKey::read(&self.put("a.key", bytes), None)
    }
}

#[test]
fn a_key_is_read_however_it_was_saved() {
    let files = Files::new();
    for text in [
        SECRET.to_owned(),
        format!("0x{SECRET}\n"),
        format!("0X{}\r\n", SECRET.to_uppercase()),
        format!("\u{feff}{SECRET}\n\n"),
        format!("  {SECRET} "),
    ] {
        let key = files.key(&text).expect(&text);
        assert_eq!(key.address().to_string(), OWNER);
    }
}

#[test]
fn a_password_file_is_read_as_the_tool_read_it_that_wrote_the_keystore() {
    let files = Files::new();
    let key = files.key(SECRET).unwrap();
    for (tool, saved, used) in [
        ("geth", "secret \r\nnotes\r\n", "secret "),
        ("geth", "\u{feff}secret\r\n", "\u{feff}secret"),
        ("Foundry", "secret \r\n", "secret"),
        ("Foundry", "two\nlines\n", "two\nlines"),
        ("ethers", "Zu\u{308}rich \u{fb01}\n", "Zürich fi"),
    ] {
        let keystore = keystore::seal(&key, used.as_bytes(), &[7; 64]).unwrap();
        let (keystore, password) = (files.put("a.json", keystore), files.put("password", saved));
        let read = EthereumKey::read(&keystore, Some(&password));
        assert_eq!(read.expect(tool).address(), key.address());
    }
}

#[test]
fn what_is_no_key_is_refused_by_name() {
    let files = Files::new();
    for text in [
        "",
        "0x",
        "twelve words that a wallet once told its owner",
        &SECRET[1..],
        &"0".repeat(64),
        &"f".repeat(64),
    ] {
        let error = files.key(text).unwrap_err();
        assert!(matches!(error, EthereumKeyError::Malformed(_)), "{text}");
        // The error names the file, and the random name of its directory can contain "0x".
        let directory = files.0.path().to_str().unwrap();
        let said = error.to_string().replace(directory, "");
        assert!(text.is_empty() || !said.contains(text), "{said}");
    }
    let utf_16 = files.key([0xff, 0xfe, b'0', 0]).unwrap_err();
    assert!(matches!(utf_16, EthereumKeyError::Malformed(_)));
    for text in [OWNER, &OWNER[2..]] {
        let error = files.key(text).unwrap_err();
        assert!(matches!(error, EthereumKeyError::Address(_)), "{text}");
    }
}

#[test]
fn a_key_in_the_place_of_a_file_is_not_repeated() {
    for text in [SECRET, &format!("0x{SECRET}"), OWNER] {
        let error = EthereumKey::read(Path::new(text), None).unwrap_err();
        assert!(matches!(error, EthereumKeyError::NotAFile), "{error}");
    }
}

#[test]
fn a_new_file_is_for_its_owner_and_gives_the_same_key_back() {
    let files = Files::new();
    let key = EthereumKey::generate().unwrap();
    let password = files.put("pass", "correct horse\n");
    for (name, password) in [("a.key", None), ("a.json", Some(&*password))] {
        let path = files.0.path().join(name);
        key.write_new(&path, password).unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let read = EthereumKey::read(&path, password).unwrap();
        assert_eq!(read.0, key.0);
        let again = key.write_new(&path, password).unwrap_err();
        assert!(matches!(
            again,
            EthereumKeyError::File(FileError::Exists(_))
        ));

        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        let text = EthereumKey::read(&path, password).unwrap_err().to_string();
        let command = format!("`chmod 600 {}`", path.display());
        assert!(text.contains(&command), "{text}");
    }
    let sealed = std::fs::read_to_string(files.0.path().join("a.json")).unwrap();
    assert!(!sealed.contains(&hex::encode(key.0.to_bytes())));
}

#[test]
fn a_password_is_the_first_line_however_it_was_saved() {
    let files = Files::new();
    let path = files.0.path().join("a.json");
    let key = EthereumKey::generate().unwrap();
    key.write_new(&path, Some(&files.put("pass", "grüße an alle")))
        .unwrap();
    let read = |password: &[u8]| EthereumKey::read(&path, Some(&files.put("pass", password)));
    for password in [
        "grüße an alle\n",
        "grüße an alle\r\n",
        "\u{feff}grüße an alle\r\n\r\n",
    ] {
        assert_eq!(read(password.as_bytes()).unwrap().0, key.0);
    }
    let wrong = read(b"gruesse an alle").unwrap_err();
    assert!(matches!(wrong, EthereumKeyError::WrongPassword { .. }));
    assert!(!wrong.to_string().contains("gruesse"));
    let latin_1 = read(b"gr\xfc\xdfe an alle").unwrap_err();
    assert!(matches!(latin_1, EthereumKeyError::NotAPassword(_)));
    let none = EthereumKey::read(&path, None).unwrap_err();
    assert!(matches!(none, EthereumKeyError::NoPassword(_)));

    // An empty one protects nothing.
    let other = files.0.path().join("b.json");
    let empty = key.write_new(&other, Some(&files.put("pass", "\n")));
    assert!(matches!(empty, Err(EthereumKeyError::NotAPassword(_))));
    assert!(!other.exists());
}
