//! The checks of `quorate doctor` that compare the accounts of a trustee.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_console::findings::Finding;
use quorate_protocol::Rules;
use quorate_wire::v1::{GetPolicyRequest, InfoRequest};

use super::{Findings, Level, health, upkeep};
use crate::accounts::missed_by;
use crate::client::{Client, current};
use crate::failure::Outcome;
use crate::remote::Target;
use crate::setup_files::share_a_key;

/// Adds an account's name to the findings that do not name it yet.
pub(crate) fn label(findings: &mut [Finding], account: Option<&String>) {
    let label = account.map(|it| format!(" ({it})")).unwrap_or_default();
    for finding in findings
        .iter_mut()
        .filter(|it| !it.subject.ends_with(&label))
    {
        finding.subject += &label;
    }
}

/// Reports the accounts that a trustee's nodes know and its context lacks.
pub(crate) async fn missed(trustees: &[Target], level: Level, findings: &mut Findings) {
    let all = futures_util::future::join_all(trustees.iter().map(missed_by)).await;
    for (Target { name, .. }, names) in trustees.iter().zip(all) {
        let names = names.unwrap_or_default().join(", ");
        if !names.is_empty() {
            let found =
                format!("not all accounts were checked, because {name} does not reach {names}");
            let advice = "use a context that has all accounts, or add them to this one \
                 (see docs/operate/accounts.md)";
            findings.add(level, "accounts", ("context", found), advice);
        }
    }
}

struct Account {
    name: String,
    rules: Arc<Rules>,
    /// The gas wallets of the trustees that were asked.
    wallets: BTreeSet<String>,
}

impl Account {
    fn members(&self) -> String {
        let names = Vec::from_iter(self.rules.members().map(|it| it.node_id.as_str()));
        format!("{} of {}", self.rules.threshold(), names.join(", "))
    }
}

async fn ask(target: &Target) -> Outcome<(Arc<Rules>, Option<String>)> {
    let client = Client::connect(target)?;
    let wallet = client
        .info(InfoRequest {})
        .await?
        .chain_status
        .and_then(|it| it.wallet);
    Ok((
        current(&client.rules().await?)?,
        wallet.map(|it| it.address),
    ))
}

/// Warns if only some of a trustee's accounts need confirmation codes. One gateway serves all of them.
pub(crate) async fn compare_codes(trustees: &[Target], findings: &mut Findings) {
    for trustee in trustees.iter().filter(|it| !it.context.accounts.is_empty()) {
        let targets = Vec::from_iter(trustee.each_account());
        let ask = async |target: &Target| {
            let client = Client::connect(target).ok()?;
            let policy = client
                .session(&|_, _| ())
                .client
                .get_policy(GetPolicyRequest {});
            let confirms = policy.await.ok()?.confirms_approvals;
            Some((target.context.account.clone()?, confirms))
        };
        let answers = futures_util::future::join_all(targets.iter().map(ask)).await;
        let (with, without): (Vec<_>, Vec<_>) = answers.into_iter().flatten().partition(|it| it.1);
        if !with.is_empty() && !without.is_empty() {
            let names = Vec::from_iter(without.into_iter().map(|it| it.0)).join(", ");
            let detail = format!(
                "only some accounts of {} need confirmation codes, so a gateway can still deceive \
                 people on {names}",
                upkeep::trustee(trustee)
            );
            findings.warn(
                "accounts",
                ("codes", detail),
                "set notify.confirm_approvals for the node of every account, and restart those nodes",
            );
        }
    }
}

/// Checks that all accounts have the same members, and that no key serves two of them.
pub(crate) async fn compare(trustees: &[Target], findings: &mut Findings) {
    let several = trustees.iter().filter(|it| !it.context.accounts.is_empty());
    let targets = Vec::from_iter(several.flat_map(Target::each_account));
    let answers = futures_util::future::join_all(targets.iter().map(ask)).await;
    let mut all = Vec::<Account>::new();
    for name in BTreeSet::from_iter(targets.iter().flat_map(|it| it.context.account.clone())) {
        let own = targets
            .iter()
            .zip(&answers)
            .filter(|it| it.0.context.account.as_ref() == Some(&name));
        let (rules, wallets): (Vec<_>, Vec<_>) = own.flat_map(|it| it.1.as_ref().cloned()).unzip();
        match rules.into_iter().max_by_key(|it| it.epoch()) {
            Some(rules) => all.push(Account {
                name,
                rules,
                wallets: wallets.into_iter().flatten().collect(),
            }),
            None => {
                findings.warn(
                    "accounts",
                    (name, "it did not answer, so its members were not compared"),
                    "start its node, and repeat this command",
                );
                findings.caused_by(
                    trustees
                        .first()
                        .map(|it| health::absent(&upkeep::trustee(it))),
                );
            }
        }
    }
    if all.windows(2).any(|it| it[0].members() != it[1].members()) {
        let each = Vec::from_iter(
            all.iter()
                .map(|it| format!("{} has {}", it.name, it.members())),
        );
        findings.warn(
            "accounts",
            (
                "members",
                format!("the accounts differ: {}", each.join("; ")),
            ),
            "finish the change by repeating `rules change` with the same flags. Until then any \
             removed trustee still co-owns an account, and one id can be paid on two accounts",
        );
    } else if let [first, _, ..] = &all[..] {
        findings.good(
            "accounts",
            "members",
            format!("{} on each account", first.members()),
        );
    }
    for (at, one) in all.iter().enumerate() {
        for other in &all[..at] {
            let shared = one
                .rules
                .members()
                .filter(|it| other.rules.members().any(|other| share_a_key(it, other)));
            let keys = shared.map(|it| format!("a signing key of {}", it.node_id));
            for key in keys.chain(
                one.wallets
                    .intersection(&other.wallets)
                    .map(|it| format!("the gas wallet {it}")),
            ) {
                findings.warn(
                    "accounts",
                    ("keys", format!("{} and {} share {key}", other.name, one.name)),
                    "give one of the accounts a new key. A shared signing key stays valid on one \
                     account after another has removed it, and a shared wallet has conflicting nonces",
                );
            }
        }
    }
}
