//! Creates SoftHSM tokens, behind a module that injects the faults of real devices.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// What can be wrong with a token.
#[derive(Clone, Copy, Debug)]
pub enum TokenFault {
    /// Each signature takes 100 ms.
    Slow,
    /// Its sessions are lost, and it opens no new ones.
    Absent,
    /// Signing does not return.
    Hanging,
    /// One bit of each signature is wrong.
    Corrupt,
    /// The next session that signs has expired.
    Expiring,
}

/// A token in a directory. Its methods panic if a file cannot be written.
pub struct SoftHsm(pub PathBuf);

impl SoftHsm {
    /// The user's PIN.
    pub const PIN: &str = "right-S3CRET";

    /// Creates an empty token.
    pub fn create(dir: &Path) -> Self {
        let hsm = Self(dir.to_owned());
        let libraries = [
            "/usr/lib/softhsm",
            "/usr/lib64/pkcs11",
            "/usr/local/lib/softhsm",
            "/opt/homebrew/lib/softhsm",
        ];
        let mut modules = libraries
            .iter()
            .map(|it| Path::new(it).join("libsofthsm2.so"));
        let real = modules
            .find(|it| it.exists())
            .expect("this test needs SoftHSM: run tools/setup signers");
        fs::create_dir_all(dir.join("tokens")).expect("a directory");
        hsm.write(
            "conf",
            &format!(
                "directories.tokendir = {}/tokens\nlog.level = ERROR\n",
                dir.display()
            ),
        );
        hsm.write("module.c", include_str!("softhsm.c"));
        hsm.write_pin(Self::PIN);
        let (dir_is, real_is) = (format!("-DDIR={dir:?}"), format!("-DREAL={real:?}"));
        hsm.run(
            "cc",
            &[
                "-Wall",
                "-Wextra",
                "-Werror",
                "-shared",
                "-fPIC",
                &dir_is,
                &real_is,
                "module.c",
                "-o",
                "module.so",
                "-ldl",
            ],
        );
        hsm.run(
            "softhsm2-util",
            &[
                "--init-token",
                "--free",
                "--label",
                "a token",
                "--so-pin",
                "officer",
                "--pin",
                Self::PIN,
            ],
        );
        hsm
    }

    fn run(&self, program: &str, args: &[&str]) {
        let output = Command::new(program)
            .args(args)
            .envs(self.env())
            .current_dir(&self.0)
            .output()
            .expect(program);
        assert!(output.status.success(), "{output:?}");
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.join(name), text).expect(name);
        fs::set_permissions(self.0.join(name), fs::Permissions::from_mode(0o600)).expect(name);
    }

    /// The variable that a process needs to find this token.
    pub fn env(&self) -> Vec<(String, String)> {
        vec![("SOFTHSM2_CONF".into(), format!("{}/conf", self.0.display()))]
    }

    /// The URI of a key, or of the token if `object` is empty.
    pub fn uri(&self, object: &str) -> String {
        let (dir, name) = (
            self.0.display(),
            if object.is_empty() { "" } else { ";object=" },
        );
        format!(
            "pkcs11:token=a%20token{name}{object}?module-path={dir}/module.so&pin-source=file:{dir}/pin"
        )
    }

    /// Replaces the file with the PIN, as Notepad would save it.
    pub fn write_pin(&self, pin: &str) {
        self.write("pin", &format!("\u{feff}{pin}\r\n"));
    }

    /// How many logins the token has refused.
    pub fn wrong_pins(&self) -> u64 {
        fs::metadata(self.0.join("wrong-pins")).map_or(0, |it| it.len())
    }

    /// Begins or ends a fault.
    pub fn set(&self, fault: TokenFault, is_on: bool) {
        let name = format!("{fault:?}").to_lowercase();
        match is_on {
            true => self.write(&name, ""),
            false => fs::remove_file(self.0.join(name)).expect("the fault was on"),
        }
    }
}
