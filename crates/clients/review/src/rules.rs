//! Warns about a proposed change of the rules.

use quorate_protocol::attempt::Exclusion;
use quorate_protocol::state::WITH_HELD_CHANGES;
use quorate_protocol::wire::SilencePolicy;
use quorate_protocol::words::weak_threshold;
use quorate_protocol::{Rules, command};

/// Warnings about rules that are valid but risky. `protocol` is the version in force, or 0 if the
/// node is too old to say.
pub fn rules_warnings(next: &Rules, protocol: u32, account: Option<&str>) -> Vec<String> {
    let (n, t) = (next.total(), next.threshold());
    let new = next
        .previous()
        .map_or(0, |now| next.members_not_in(now).count());
    let mut all = Vec::from_iter(weak_threshold(t, n));
    if t == n {
        all.push(format!(
            "t = N = {n}: if one trustee is unavailable or loses a key, nobody can decide a \
             ballot or change the rules any more"
        ));
    }
    if n - new < t {
        all.push(format!(
            "only {} of the trustees keep their keys, but t = {t}: nothing can be decided \
             until nodes with the new keys run",
            n - new
        ));
    }
    all.extend(settings_warnings(next));
    all.extend(fork_warning(next, protocol));
    all.extend(limit_warning(next));
    all.extend(account_warnings(next, account));
    all.extend(start_warning(next));
    all
}

/// What follows from a new address or a new starting point.
fn account_warnings(next: &Rules, account: Option<&str>) -> Vec<String> {
    let Some(now) = next.previous() else {
        return Vec::new();
    };
    let (old, new, epoch) = (&now.chain().account, &next.chain().account, now.epoch());
    let mut all = Vec::new();
    if old != new {
        let behind = match next.handover() {
            Some(_) => "Later deposits stay behind, and so do those that the handover leaves out",
            None => "There is no handover, so all money stays behind",
        };
        let recover = command!(
                    on account,
                    "quorate chain recover plan --epoch {} --config FILE --to ADDRESS --signers {}",
                    epoch,
        (now.exclusion() == Some(Exclusion::Marker)).then_some("NAMES")
                );
        all.push(format!(
            "the account moves from {old} to {new}. {behind}. Move that money with {recover}, \
             and give every payer the new address"
        ));
        let names = Vec::from_iter(now.members().map(|it| it.node_id.as_str())).join(", ");
        all.push(format!(
            "keep the present chain keys of {names}. Any {} of them, including removed keys, can \
             spend whatever reaches the old address, and nobody else can",
            now.threshold()
        ));
    }
    if next.starts_afresh() && next.handover().is_none() {
        all.push(match now.chain().start.is_empty() {
            true => "vote for a first starting point only if this account has never paid. If a \
                lost part of the replicated log has named one, payments can be made twice"
                .to_owned(),
            false => format!(
                "a new starting point can pay twice if a part of the replicated log was lost. \
                 First make sure that no earlier transaction can execute any more, and compare \
                 the account's history with {}",
                command!(on account, "quorate export")
            ),
        });
    }
    all
}

/// Warns if a single liar could get an invoice paid twice, on a chain without payment markers.
pub fn start_warning(rules: &Rules) -> Option<String> {
    let (n, t, place) = (rules.total(), rules.threshold(), rules.settlement().place());
    let who = if 2 * t <= n {
        "alone"
    } else {
        "together with one dishonest trustee"
    };
    let what = match rules.exclusion()? {
        Exclusion::Anchor => "two starting points named, and each can pay the same invoice",
        Exclusion::Sequence => "the same invoice paid twice",
        Exclusion::Marker => return None,
    };
    (t < n && 2 * t <= n + 1).then(|| {
        format!(
            "there are no payment markers {place}. With {t} of {n}, a store that forks the \
             replicated log can {who} get {what}. A threshold of {} or more tolerates one dishonest trustee",
            n.div_ceil(2) + 1
        )
    })
}

/// New keys or a lower t can form a quorum that knows nothing of what the old members have signed.
fn fork_warning(next: &Rules, protocol: u32) -> Option<String> {
    let now = next.previous()?;
    let has_new_quorums =
        next.members_not_in(now).next().is_some() || next.threshold() < now.threshold();
    let in_force = match protocol {
        0 => "this node is too old to say here which protocol is in force".into(),
        _ => format!("the cluster uses protocol {protocol}"),
    };
    (has_new_quorums && protocol.max(now.first_protocol()) < WITH_HELD_CHANGES).then(|| {
        format!(
            "{in_force}. Below protocol {WITH_HELD_CHANGES}, a store that forks the replicated log \
             during a change that adds keys or lowers t can get an aborted ballot paid. Upgrade \
             the cluster first: `quorate info` names the trustees that hold it back. If one of \
             them is gone for good, first remove it in a change that keeps t and adds no keys"
        )
    })
}

/// Policies are local, so no node knows whether enough trustees still enforce a limit.
fn limit_warning(next: &Rules) -> Option<String> {
    let now = next.previous()?;
    let [before, after] = [&**now, next].map(|it| it.total() - it.threshold() + 1);
    let leaving = Vec::from_iter(now.members_not_in(next).map(|it| it.node_id.as_str()));
    let lost = match leaving.is_empty() {
        true if after <= before => return None,
        true => String::new(),
        false => format!(
            ", and the present keys of {} no longer count",
            leaving.join(", ")
        ),
    };
    Some(format!(
        "a rolling limit holds only if N − t + 1 honest trustees enforce it. That is {before} now \
         and {after} after this change{lost}. If you rely on a limit, first check that enough \
         trustees have it in their policies"
    ))
}

/// Consequences of new timeouts and policies that a trustee may not expect.
fn settings_warnings(next: &Rules) -> impl Iterator<Item = String> {
    let new = next.settings();
    let old = next.previous().map_or(new, |now| now.settings());
    let all = [
        (
            new.vote_timeout_ms > old.vote_timeout_ms,
            "a node that loses its disk will be unable to vote for the longer timeout, even if \
             the timeout is shortened again later",
        ),
        (
            new.vote_timeout_ms < old.vote_timeout_ms.min(60_000),
            "later changes of the rules also need t votes within the shorter timeout, so this \
             change may be hard to undo",
        ),
        (
            new.silence != old.silence && new.silence == SilencePolicy::Ban,
            "every trustee whose reputation is already below 0.3 will be banned. Check `quorate \
             reputation` first",
        ),
        (
            new.call_gas < old.call_gas,
            "a call that needs more than the new call_gas can fail. Run `quorate chain check` \
             after the change",
        ),
        (
            new.call_gas > old.call_gas,
            "gas wallets must hold more, and an endpoint or network with a low gas limit would \
             refuse every payment and every later change of the rules",
        ),
    ];
    all.into_iter()
        .filter(|(is_so, _)| *is_so)
        .map(|(_, text)| text.to_owned())
}
