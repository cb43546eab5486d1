//! Runs `server.py`, which imitates AWS and Azure. The tests of `cli` use this file too.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

pub(crate) const VOTE_KEY: &str = "awskms:arn:aws:kms:eu-west-1:111122223333:alias/vote";

pub(crate) struct Clouds {
    child: Child,
    url: String,
    /// The files that make the server misbehave, and its list of calls.
    pub(crate) dir: TempDir,
}

/// Runs a script of this directory with an empty environment.
pub(crate) fn python(script: &str, dir: &Path) -> Command {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let tools =
        std::env::var_os("QUORATE_TOOLS_DIR").map_or(root.join("target/tools"), PathBuf::from);
    let mut command = Command::new(tools.join("moto/bin/python"));
    command
        .arg("-B")
        .arg(root.join("crates/base/signer/tests/clouds").join(script));
    command
        .current_dir(dir)
        .env_clear()
        .env("HOME", dir)
        .env("AWS_EC2_METADATA_DISABLED", "true");
    command
}

impl Clouds {
    pub(crate) fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut child = python("server.py", dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("this test needs `tools/setup signers`");
        let line = BufReader::new(child.stdout.take().unwrap()).lines().next();
        let url = line.expect("the server starts").unwrap();
        Self { child, url, dir }
    }

    pub(crate) fn vault_key(&self, name: &str) -> String {
        format!("azurekv:{}/keys/{name}/0123456789abcdef", self.url)
    }

    /// Static credentials, and the variables that keep a client from asking any other server.
    pub(crate) fn env(&self) -> Vec<(String, String)> {
        let all = [
            ("AWS_ENDPOINT_URL_KMS", self.url.as_str()),
            ("AWS_ENDPOINT_URL_STS", self.url.as_str()),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_ACCESS_KEY_ID", "first"),
            ("AWS_SECRET_ACCESS_KEY", "S3CRET"),
            ("AZURE_AUTHORITY_HOST", self.url.as_str()),
            ("AZURE_TOKEN_CREDENTIALS", "EnvironmentCredential"),
            ("AZURE_TENANT_ID", "tenant"),
            ("AZURE_CLIENT_ID", "node"),
            ("AZURE_CLIENT_SECRET", "S3CRET+&=~"),
        ];
        all.map(|(name, value)| (name.into(), value.into())).into()
    }

    /// Writes a file in the server's directory, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> String {
        let path = self.dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }
}

impl Drop for Clouds {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
