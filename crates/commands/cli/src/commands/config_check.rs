//! `quorate config check` shows the settings that a node would run with and where each comes from.
//! It also opens the keys and TLS certificates as a start would.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_console::configs;
use quorate_node::Config;
use quorate_node::config::{Explained, Origin, Setting, SettingLocation};
use quorate_node::run::rules::{configured_rules, pinned_rules};
use quorate_node::run::start_check::check_start;
use serde_json::json;

use super::run::parse_setting;
use crate::failure::{Failure, Outcome};
use crate::handover;
use crate::output::{Out, Tone, wrap};

const EXAMPLES: &str = "\
Examples:
  quorate config check --config /etc/quorate/config.toml
  quorate config check --config config.toml --all
  quorate config check --config config.toml --set node.listen_addr=0.0.0.0:9001 --json

The command opens the rules, keys, keystores and TLS certificates as `quorate run` would. It exits
with 0 if they are usable, and with 2 if they are not. It does not contact stores, signers or
endpoints: `quorate doctor --config FILE` and `quorate chain check` do that. Secrets are masked.";

/// Check a node's configuration, and show where each setting comes from
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CheckArgs {
    /// The configuration file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Use the configuration of this account, if the trustee runs several
    #[arg(long, value_name = "NAME")]
    account: Option<String>,

    /// Override one key of the file and the environment, as with `quorate run`; may be repeated
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,

    /// Also show the keys that are not set and have no default
    #[arg(long)]
    all: bool,
}

/// The result of one check.
#[derive(serde::Serialize)]
struct Finding {
    what: String,
    trouble: Option<String>,
}

pub(crate) fn run(args: CheckArgs, out: Out) -> Outcome {
    let config = configs::optional(args.config, args.account, out)?;
    let explained = Explained::load(config.as_deref(), &args.set).map_err(|e| {
        Failure::usage(e).hint("`quorate run --print-default-config` explains every key")
    })?;
    let findings = look(&explained);
    print(out, &explained, &findings, args.all);
    for why in warnings(&explained.config) {
        out.note(format!("warning: {why}"));
    }
    let troubles = findings.iter().filter(|f| f.trouble.is_some()).count();
    match troubles {
        0 => Ok(()),
        1 => Err(Failure::usage(
            "a node would not start with this configuration; the line marked \"bad\" above says why",
        )),
        n => Err(Failure::usage(format!(
            "a node would not start with this configuration; the {n} lines marked \"bad\" above say why"
        ))),
    }
}

/// What is valid, but probably a mistake.
fn warnings(config: &Config) -> Vec<String> {
    let (node, mut all) = (
        &config.node,
        Vec::from_iter(config.mtls.paths().ignored_revocations()),
    );
    if node.health_addr == Some(node.listen_addr) && node.listen_addr.port() != 0 {
        all.push("node.health_addr equals node.listen_addr, so the node cannot start".into());
    }
    if node.data_dir.iter().any(|part| part == "~") {
        all.push("~ in node.data_dir does not mean a home directory: write the full path".into());
    }
    if let Some(why) = pinned_rules(config)
        .ok()
        .and_then(|it| handover::warning(&it))
    {
        all.push(format!("consensus.rules_path: {why}"));
    }
    if let Ok(rules) = configured_rules(config) {
        let peers = config.network.bootstrap_peers.iter();
        for name in peers
            .flat_map(|it| &it.node_id)
            .filter(|it| !rules.is_member(it))
        {
            all.push(format!(
                "network.bootstrap_peers names {name}, which is not a member in these rules"
            ));
        }
    }
    all
}

fn look(explained: &Explained) -> Vec<Finding> {
    let rules = Finding {
        what: match configured_rules(&explained.config) {
            Ok(rules) => format!(
                "the rules: {}, epoch {}, t = {} of N = {}{}",
                rules.cluster_name(),
                rules.epoch(),
                rules.threshold(),
                rules.total(),
                handover::text(&rules).map_or_else(String::new, |it| format!(", began at {it}"))
            ),
            Err(_) => "the rules".to_owned(),
        },
        trouble: configured_rules(&explained.config)
            .err()
            .map(|e| e.to_string()),
    };
    let files = explained.files().into_iter();
    let files = files
        // The rules were read above.
        .filter(|(key, _)| key != "consensus.rules_path")
        .map(|(key, path)| Finding {
            what: format!("{key}: {}", path.display()),
            trouble: unreadable(&key, &path),
        });
    let mut findings: Vec<_> = std::iter::once(rules).chain(files).collect();
    // A file that cannot be read would only be reported twice.
    if findings.iter().all(|finding| finding.trouble.is_none())
        && let Ok(rules) = configured_rules(&explained.config)
    {
        let parts = check_start(&explained.config, &rules).into_iter();
        findings.extend(parts.map(|(part, error)| Finding {
            what: part.to_owned(),
            trouble: error.map(|error| error.to_string()),
        }));
    }
    findings
}

/// Why the file that a key names cannot be read, if it cannot.
fn unreadable(key: &str, path: &Path) -> Option<String> {
    let holds_a_key = key.contains("key_path") || key.contains("password") || key.contains("url");
    match holds_a_key {
        true => quorate_crypto::file::read_secret(path).err(),
        false => quorate_crypto::file::read(path).err(),
    }
    .map(|e| e.to_string())
}

fn origin_of(setting: &Setting) -> (&'static str, Option<String>) {
    match &setting.origin {
        Origin::Written(place) => {
            let kind = match place {
                SettingLocation::File { .. } => "file",
                SettingLocation::Environment(_) => "environment",
                SettingLocation::Flag(_) => "flag",
                SettingLocation::Missing(_) => "unset",
            };
            (kind, Some(place.to_string()))
        }
        Origin::Default => ("default", None),
        Origin::Unset => ("unset", None),
    }
}

fn print(out: Out, explained: &Explained, findings: &[Finding], all: bool) {
    let settings: Vec<_> = explained
        .settings
        .iter()
        .map(|setting| {
            let (origin, place) = origin_of(setting);
            json!({
                "key": format!("{}.{}", setting.section, setting.key),
                "value": setting.value,
                "origin": origin,
                "place": place,
                "secret": setting.secret,
                "variable": setting.variable,
                "short_variable": setting.short_variable,
            })
        })
        .collect();
    let ok = findings.iter().all(|finding| finding.trouble.is_none());
    out.json_pretty(&json!({ "ok": ok, "settings": settings, "findings": findings }));
    let mut table = out.table(&["key", "in force", "from"]);
    for setting in &explained.settings {
        let (origin, place) = origin_of(setting);
        if setting.origin == Origin::Unset && !all {
            continue;
        }
        let tone = match setting.origin {
            Origin::Written(_) => Tone::Plain,
            _ => Tone::Faint,
        };
        table.add_row([
            out.cell(Tone::Plain, format!("{}.{}", setting.section, setting.key)),
            out.cell(tone, setting.value.as_deref().unwrap_or("-")),
            out.cell(tone, place.as_deref().unwrap_or(origin)),
        ]);
    }
    wrap(&mut table);
    out.line(table);
    for finding in findings {
        let what = &finding.what;
        out.line(match &finding.trouble {
            None => format!("{}  {what}", out.paint(Tone::Good, "ok  ")),
            Some(why) => format!("{}  {what}: {why}", out.paint(Tone::Bad, "bad ")),
        });
    }
}
