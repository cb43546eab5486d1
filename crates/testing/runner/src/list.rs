//! Builds the test programs, and lists their tests with the commands that run them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::scratch::Scratch;

/// The modules of the node's tests that run again on every store.
const ON_EVERY_STORE: &str = "decide collected killed restart streams roles";

/// The further modules that run again on PBFT.
const ON_PBFT: &str = "payments traces hostile_twins";

/// These tests wait for minutes, so they start while there are still others to keep the cores busy.
const LONGEST: [&str; 2] = ["cli::providers::", "cli::year::"];

/// The name under which all doctests run together.
pub(crate) const DOCTESTS: &str = "doctests";

/// What a test's `#[ignore]` attribute says.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// The test is not ignored.
    Plain,
    /// The reason is "needs", followed by the name of this outside program.
    Needs(String),
    /// The reason is "make", followed by this target, which runs the test.
    Long(String),
}

pub(crate) struct Test {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) command: Command,
}

struct Program {
    /// The crate's name without "quorate-".
    package: String,
    is_integration: bool,
    file: PathBuf,
    dir: PathBuf,
}

/// Lists all tests. Those that usually take longest come first, so that none runs alone at the end.
pub(crate) fn all(cargo_flags: &[String], scratch: &Scratch) -> Result<Vec<Test>> {
    let cargo = |flags: &[&str]| {
        let mut command = Command::new("cargo");
        command.arg("test").args(cargo_flags).args(flags);
        command
    };
    let json = "--message-format=json-render-diagnostics";
    let messages = output(&mut cargo(&["--tests", "--no-run", json]))?;
    let mut programs = Vec::from_iter(messages.lines().filter_map(Program::from_message));
    programs.sort_by_key(|it| {
        let is_quick = !["cli", "node", "log"].contains(&&*it.package);
        (is_quick, !it.is_integration, it.package.clone())
    });
    let mut tests = vec![Test {
        name: DOCTESTS.into(),
        kind: Kind::Plain,
        command: cargo(&["--doc", "--no-fail-fast"]),
    }];
    for program in programs {
        for (name, kind) in program.list()? {
            if program.package == "node" && program.is_integration {
                tests.extend(program.on_other_stores(&name, &kind, scratch));
            }
            tests.push(program.test(&name, kind, scratch));
        }
    }
    tests.sort_by_key(|test| {
        let is_longest = LONGEST.iter().any(|start| test.name.starts_with(start));
        (test.kind == Kind::Plain, !is_longest)
    });
    Ok(tests)
}

impl Program {
    fn from_message(line: &str) -> Option<Self> {
        let message: Value = serde_json::from_str(line).ok()?;
        // An id ends with "DIRECTORY#VERSION" or with "#NAME@VERSION".
        let (package, _) = message["package_id"].as_str()?.rsplit_once(['#', '@'])?;
        let package = package.rsplit(['#', '/']).next()?;
        let manifest = Path::new(message["manifest_path"].as_str()?);
        (message["profile"]["test"] == true).then_some(Self {
            package: package.trim_start_matches("quorate-").into(),
            is_integration: message["target"]["kind"][0] == "test",
            file: message["executable"].as_str()?.into(),
            dir: manifest.parent()?.into(),
        })
    }

    fn list(&self) -> Result<BTreeMap<String, Kind>> {
        let names = |flags: &[&str]| -> Result<Vec<String>> {
            let list = output(Command::new(&self.file).arg("--list").args(flags))?;
            let names = list.lines().filter_map(|it| it.strip_suffix(": test"));
            Ok(names.map(str::to_owned).collect())
        };
        let mut tests = BTreeMap::from_iter(names(&[])?.into_iter().map(|it| (it, Kind::Plain)));
        for name in names(&["--ignored"])? {
            // A list has no reasons, but an attempt to run an ignored test prints its reason.
            let said = output(Command::new(&self.file).args(["--exact", &name]))?;
            let reason = said.lines().find_map(|it| it.split_once(" ignored, "));
            let kind = match reason.and_then(|(_, reason)| reason.split_once(' ')) {
                Some(("needs", program)) => Kind::Needs(program.into()),
                Some(("make", target)) => Kind::Long(target.into()),
                _ => anyhow::bail!(
                    "no command would run {}::{name}: the reason in its #[ignore] must be \
                     \"needs PROGRAM\" or \"make TARGET\"",
                    self.package
                ),
            };
            tests.insert(name, kind);
        }
        Ok(tests)
    }

    fn test(&self, name: &str, kind: Kind, scratch: &Scratch) -> Test {
        let mut command = scratch.command(&self.file, kind == Kind::Plain);
        command.args(["--include-ignored", "--nocapture", "--exact", name]);
        command.current_dir(&self.dir);
        Test {
            name: format!("{}::{name}", self.package),
            kind,
            command,
        }
    }

    fn on_other_stores(&self, name: &str, kind: &Kind, scratch: &Scratch) -> Vec<Test> {
        let module = name.split("::").next();
        let is_in = |modules: &str| modules.split(' ').any(|it| Some(it) == module);
        let on = |log: &str, audit: &str, least: Kind| {
            let mut test = self.test(name, least.max(kind.clone()), scratch);
            test.name += &format!("@{log}");
            let stores = [("QUORATE_TEST_BOARD", log), ("QUORATE_TEST_AUDIT", audit)];
            test.command.envs(stores);
            test
        };
        let mut tests = Vec::new();
        if is_in(ON_EVERY_STORE) {
            tests.push(on("etcd", "postgres", Kind::Long("test-all".into())));
        }
        if is_in(ON_EVERY_STORE) || is_in(ON_PBFT) {
            tests.push(on("pbft", "sqlite", Kind::Plain));
        }
        tests
    }
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let program = command.get_program().display();
    let output = output.with_context(|| format!("cannot start {program}"))?;
    ensure!(output.status.success(), "{program} failed, so no test ran");
    Ok(String::from_utf8(output.stdout)?)
}
