//! Checks that docs/design/simulator.md lists every family of schedules.
#![allow(clippy::expect_used, missing_docs)]

use quorate_sim::plan::draw::Family;

#[test]
fn the_page_names_every_family() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/design/simulator.md"
    );
    let page = std::fs::read_to_string(path).expect("docs/design/simulator.md");
    for name in Family::ALL.iter().map(|family| family.name()) {
        assert!(
            page.contains(&format!("\n| `{name}` | ")),
            "{name} is missing"
        );
    }
}
