//! The earlier releases that `make upgrade-test` upgrades from. `tools/upgrade.mk` builds them, and
//! docs/reference/releases.md explains their names.

use super::has;

/// An earlier release.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Release {
    name: &'static str,
    /// The newest protocol version that the release speaks. It can equal today's, and the release then
    /// holds no switch back.
    pub(crate) protocol: u32,
}

impl Release {
    pub(crate) const V0_1_0_P3: Self = Self::new("0.1.0-p3", 3);
    pub(crate) const V0_1_0_P8: Self = Self::new("0.1.0-p8", 8);
    pub(crate) const V0_1_0_P9: Self = Self::new("0.1.0-p9", 9);
    pub(crate) const V0_2_0: Self = Self::new("0.2.0", 9);
    pub(crate) const V0_3_0: Self = Self::new("0.3.0", 9);

    /// The oldest release comes first.
    const ALL: [Self; 5] = [
        Self::V0_1_0_P3,
        Self::V0_1_0_P8,
        Self::V0_1_0_P9,
        Self::V0_2_0,
        Self::V0_3_0,
    ];

    const fn new(name: &'static str, protocol: u32) -> Self {
        Self { name, protocol }
    }

    /// The releases from `oldest` on that `UPGRADE_FROM` selects.
    pub(crate) fn selected_since(oldest: Self) -> impl Iterator<Item = Self> {
        Self::ALL
            .into_iter()
            .skip_while(move |release| *release != oldest)
            .filter(|release| release.is_selected())
    }

    /// Whether `UPGRADE_FROM` names this release. The answer is also printed, so that the output
    /// shows which release a failure concerns, and what a passing test has left out.
    pub(crate) fn is_selected(self) -> bool {
        let selection = variable("UPGRADE_FROM");
        let names = Vec::from_iter(selection.split_whitespace());
        // Otherwise a mistyped name would let every test pass without an upgrade.
        let is_known = |name: &&str| Self::ALL.iter().any(|release| release.name == *name);
        assert!(
            !names.is_empty() && names.iter().all(is_known),
            "UPGRADE_FROM is {selection:?}, but must name some of {:?}",
            Self::ALL.map(|release| release.name)
        );
        let is_selected = names.contains(&self.name);
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("the test");
        match is_selected {
            true => println!("{test} upgrades from {}", self.name),
            false => println!("{test} leaves out {}", self.name),
        }
        is_selected
    }

    /// The path of the release's binary.
    pub(crate) fn program(self) -> String {
        variable(&format!("BINARY_{}", self.name.replace(['.', '-'], "_")))
    }
}

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set. Run `make upgrade-test`."))
}

/// `make upgrade-test` runs rarely, so this finds a release that is entered only in some places.
#[test]
fn the_manual_and_the_upgrade_test_know_the_same_releases() {
    let manual = include_str!("../../../../../docs/reference/releases.md");
    let makefile = include_str!("../../../../../tools/upgrade.mk");
    let mut last = String::new();
    for Release { name, protocol } in Release::ALL {
        // The tests tell an old node from an upgraded one by its version, and not by its protocol.
        assert_ne!(name, env!("CARGO_PKG_VERSION"), "raise the version");
        assert!(protocol <= quorate_engine::PROTOCOL_VERSION, "{name}");

        let start = format!("| {name} | `");
        let row = manual.lines().find_map(|line| line.strip_prefix(&start));
        let (commit, rest) = row.and_then(|row| row.split_once('`')).expect(name);
        assert!(
            rest.ends_with(&format!(" to {protocol}` |")),
            "{name}{rest}"
        );
        let binary = format!("BINARY_{}", name.replace(['.', '-'], "_"));
        has(makefile, &[&format!("{binary} ?= $(TARGET)/{commit}/")]);
        last = format!("LAST_RELEASE := {name}\nLAST_RELEASE_COMMIT := {commit}\n");
    }
    let names = Release::ALL.map(|release| release.name).join(" ");
    has(makefile, &[&format!("UPGRADE_FROM ?= {names}\n"), &last]);
}
