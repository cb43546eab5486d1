//! Runs moto, which imitates AWS KMS.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use super::ground::find_installed;

/// A KMS on the loopback address. It has the secp256k1 keys `chain` and `gas`, and the key `p256`.
pub struct Moto {
    child: Child,
    told: Value,
}

impl Moto {
    /// Starts the server, and returns when it listens.
    ///
    /// # Panics
    /// When moto is not installed. The message says how to install it.
    pub fn start() -> Self {
        let python = find_installed("moto/bin/python")
            .expect("this test needs moto: run tools/setup signers");
        let mut command = Command::new(python);
        command
            .args(["-c", include_str!("../../tests/moto_kms.py")])
            .env_clear();
        command.envs([
            ("INITIAL_NO_AUTH_ACTION_COUNT", "0"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python starts");
        let line = BufReader::new(child.stdout.take().expect("a pipe"))
            .lines()
            .next();
        let told = serde_json::from_str(&line.expect("moto starts").expect("text")).expect("JSON");
        Self { child, told }
    }

    /// The URI of one of its keys.
    pub fn uri(&self, key: &str) -> String {
        format!("awskms:{}", self.told["keys"][key].as_str().expect(key))
    }

    /// The variables that give a client static credentials for this server, and keep it from
    /// asking an instance metadata service.
    pub fn env(&self) -> Vec<(String, String)> {
        let text = |name: &str| self.told[name].as_str().expect(name).to_owned();
        let all = [
            (
                "AWS_ENDPOINT_URL_KMS",
                format!("http://127.0.0.1:{}", self.told["port"]),
            ),
            ("AWS_ACCESS_KEY_ID", text("id")),
            ("AWS_SECRET_ACCESS_KEY", text("secret")),
            ("AWS_EC2_METADATA_DISABLED", "true".into()),
        ];
        all.map(|(name, value)| (name.into(), value)).into()
    }
}

impl Drop for Moto {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
