//! Generates the tables of `docs/reference/logs.md` from the source.
//!
//! A `tracing` call gives an event's name and level. Directly above one of the event's calls, a
//! comment that begins with `// Manual:` gives its meaning. Links there count from the repository's
//! root.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The page's headings, each with prefixes of event names. The longest matching prefix decides.
const SECTIONS: [(&str, &str); 11] = [
    (
        "Alerts and readiness",
        "alert strangers claims notify peer.not_reached node.not_ready node.ready node.signing \
         node.failed node.no_room node.room task",
    ),
    (
        "Ballots and trustees",
        "ballot vote request run violation member rules board",
    ),
    ("Policy", "policy watcher payment"),
    (
        "Operators and the gateway",
        "operator message watch people gateway statement",
    ),
    (
        "Start, shutdown and configuration",
        "node cluster systemd config rules.low_threshold rules.two_halves",
    ),
    (
        "Connections, calls and peers",
        "connection call exchange stream peer network certificates health server prewarm",
    ),
    (
        "The replicated log",
        "coordinator log store feed snapshot kept_log",
    ),
    ("etcd and PBFT", "etcd pbft"),
    ("The audit record", "audit"),
    ("The chain", "approval chain account"),
    ("Traces", "telemetry"),
];

const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

#[derive(Default)]
struct Event {
    levels: BTreeSet<&'static str>,
    meanings: Vec<String>,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

fn sources(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push(path);
        }
    }
}

/// The string literals of a macro call whose arguments begin `text`, up to its end.
fn literals(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut depth = 1;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '(' => depth += 1,
            ')' => depth -= 1,
            '"' => {
                let mut literal = String::new();
                while let Some(c) = chars.next().filter(|c| *c != '"') {
                    literal.push(c);
                    if c == '\\' {
                        literal.extend(chars.next());
                    }
                }
                found.push(literal);
            }
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    found
}

/// "audit.away: submissions pause" is named `audit.away`.
fn name(literal: &str) -> Option<&str> {
    let name = literal.split(':').next()?;
    let (area, event) = name.split_once('.')?;
    let word =
        |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    (word(area) && word(event)).then_some(name)
}

/// The marked comment directly above the line in which `before` ends.
fn meaning(before: &str) -> Option<String> {
    let above = before.rsplit('\n').skip(1);
    let mut comment: Vec<_> = above
        .map_while(|it| it.trim().strip_prefix("// "))
        .collect();
    comment.reverse();
    let comment = comment.join(" ").replace("](docs/", "](../");
    Some(comment.split_once("Manual: ")?.1.to_owned())
}

fn heading(name: &str) -> &'static str {
    let matches = SECTIONS.iter().flat_map(|(heading, prefixes)| {
        let matching = prefixes.split(' ').filter(|it| name.starts_with(it));
        matching.map(|it| (it.len(), *heading))
    });
    let longest = matches.max();
    longest
        .unwrap_or_else(|| panic!("add {name} to SECTIONS"))
        .1
}

fn in_source() -> BTreeMap<String, Event> {
    let mut files = Vec::new();
    sources(&root().join("crates"), &mut files);
    files.retain(|it| {
        it.strip_prefix(root())
            .unwrap()
            .iter()
            .any(|part| part == "src")
    });
    let mut events = BTreeMap::<_, Event>::new();
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        for level in LEVELS {
            for (at, call) in text.match_indices(&format!("tracing::{level}!(")) {
                let literals = literals(&text[at + call.len()..]);
                let named = literals.iter().find_map(|literal| name(literal));
                let named = named.unwrap_or_else(|| {
                    panic!("{}: an event without a name: {literals:?}", file.display())
                });
                let event = events.entry(named.to_owned()).or_default();
                event.levels.insert(level);
                event.meanings.extend(meaning(&text[..at]));
            }
        }
    }
    events
}

#[test]
fn the_page_lists_what_the_source_logs() {
    let events = in_source();
    assert!(events.len() > 50, "the source was not found");
    let tables = SECTIONS.map(|(section, _)| {
        let mut table = "| Event | Level | Meaning |\n|---|---|---|\n".to_owned();
        for (name, event) in events.iter().filter(|(name, _)| heading(name) == section) {
            let [meaning] = &event.meanings[..] else {
                panic!("exactly one call that logs {name} needs a `// Manual:` comment above it");
            };
            let levels = LEVELS.into_iter().filter(|it| event.levels.contains(it));
            let levels = levels.collect::<Vec<_>>().join(", ");
            table += &format!("| `{name}` | {levels} | {meaning} |\n");
        }
        (section, table)
    });
    quorate_testkit::manual::check_tables("docs/reference/logs.md", &tables).unwrap();
}
