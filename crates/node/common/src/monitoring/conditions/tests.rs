use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::*;
use crate::shared::human;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// The names with which version 0.3.0 answered 503.
const RELEASED_CAUSES: &str = "stopping not_in_service signing_stopped signer_unavailable \
    too_few_trustees no_room clock_off board_ahead driver_stalled follower_stalled projector_stalled \
    certificates_stalled board_unavailable writes_stalled audit_unavailable chain_unavailable \
    endpoint_refuses finality_broken account_wrong endpoints_disagree approvals_withheld board_quota \
    certificate_expiring certificate_revoked crl_expiring";

#[test]
fn every_condition_has_a_name_of_its_own_and_advice() {
    for condition in Condition::ALL {
        assert_eq!(Condition::named(condition.word()), Some(*condition));
        assert!(condition.advice(None).ends_with('.'), "{condition:?}");
    }
    assert_eq!(Condition::named("from_a_newer_node"), None);
}

#[test]
fn only_the_released_causes_change_the_http_status() {
    let causes = Condition::ALL
        .iter()
        .filter(|condition| condition.is_cause());
    assert_eq!(
        BTreeSet::from_iter(causes.map(|condition| condition.word())),
        BTreeSet::from_iter(RELEASED_CAUSES.split_whitespace())
    );
}

#[test]
fn the_advice_fits_a_trustee_from_setup_with_several_accounts() {
    for (condition, words) in [
        (Condition::TooFewTrustees, "unban NODE_ID --account sol`"),
        (Condition::FinalityBroken, "--config FILE --account sol`"),
        (Condition::CertificateExpiring, "setup accept"),
        (Condition::CrlExpiring, "setup accept"),
        (Condition::EndpointsDisagree, "Change a node's endpoints"),
    ] {
        let advice = condition.advice(Some("sol"));
        assert!(advice.contains(words), "{advice}");
    }
}

#[test]
fn the_rules_of_prometheus_only_repeat_the_nodes_judgement() {
    let rules = std::fs::read_to_string(format!("{ROOT}/docker/prometheus/alerts.yml")).unwrap();
    for condition in Condition::ALL {
        let Some(Alerting { name, .. }) = condition.row().alerting else {
            continue;
        };
        let mut all = rules.split("- alert: ");
        let rule = all.find(|rule| rule.lines().next() == Some(name.alertname()));
        let rule = rule.unwrap_or_else(|| panic!("{name:?} has no rule"));
        let series = format!("quorate_alert_firing{{alert=\"{}\"}}", name.word());
        assert!(rule.contains(&series) && !rule.contains(" for:"), "{rule}");
    }
}

fn line_of(condition: Condition) -> String {
    let row = condition.row();
    let status = match row.service {
        Service::Ready => "ready",
        Service::NotReady => "not ready",
        Service::RefusesVotes => "refuses votes",
    };
    let alert = match row.alerting {
        None => "none".to_owned(),
        Some(Alerting { name, after }) if after.is_zero() => name.alertname().to_owned(),
        Some(Alerting { name, after }) => {
            format!("{} after {}", name.alertname(), human::duration(after))
        }
    };
    format!(
        "| [`{}`](../{}) | {} | {status} | {alert} | {} | {} |",
        condition.word(),
        row.manual,
        row.severity.as_str(),
        condition.meaning(),
        condition.advice(None)
    )
}

#[test]
fn the_manual_lists_every_condition() {
    const HEADER: &str = "| condition | severity | the node | alert | meaning | what to do |\n";
    let path = format!("{ROOT}/docs/reference/conditions.md");
    let stored = std::fs::read_to_string(&path).unwrap();
    let introduction = stored.split(HEADER).next().unwrap();
    let mut page = format!("{introduction}{HEADER}|---|---|---|---|---|---|\n");
    for condition in Condition::ALL {
        writeln!(page, "{}", line_of(*condition)).unwrap();
    }
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        return std::fs::write(path, page).unwrap();
    }
    assert_eq!(stored, page, "run this test with QUORATE_REWRITE=1");
}
