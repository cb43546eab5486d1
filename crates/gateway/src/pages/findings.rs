//! Shows the findings of a review under short titles, and the node's messages in the pages' words.

use std::collections::BTreeSet;

use maud::{Markup, html};
use quorate_invoice::warning::{Rank, rank};
use quorate_invoice::{Finding, Status};
use quorate_review::{Group, Notice, groups};

/// What the node and the reader of files say to a terminal, and what that means on a page.
const PHRASES: [(&str, &str); 31] = [
    ("valid id: tx_id", "valid reference: it"),
    (
        "A-Z a-z 0-9 . _ : -",
        "the letters A to Z, digits and the signs . _ : - /",
    ),
    (", not ' '", ", and no spaces"),
    ("what this value alone can move", "this payment alone"),
    ("Your node has", "Quorate has"),
    ("your node's vote would wait", "it would wait"),
    ("this node votes once", "it goes ahead once"),
    (
        "this node does not vote now",
        "your company's approvals are stopped",
    ),
    ("the approvers' nodes", "the other trustees"),
    ("This node cannot", "Quorate cannot"),
    ("hold the replicated log", "have recorded it"),
    ("add --round-down", "tick “Round down”"),
    ("Add --decimal-mark", "Choose the number format"),
    ("add --decimal-mark", "choose the number format"),
    ("--decimal-mark", "the number format"),
    ("--id-prefix grants", "grants"),
    ("--id-prefix", "the field “Batch name”"),
    ("--asset", "the field “Asset”"),
    ("--sheet", "the field “Worksheet”"),
    ("--chain-memo", "the field “Chain memo”"),
    ("--gas", "the field “Gas”"),
    ("--column ", "“Your heading” for "),
    ("--column", "“Your heading”"),
    ("=HEADING", ""),
    ("holds this value for", "makes it wait for"),
    ("this value", "this payment"),
    ("has another value", "differs from yours"),
    (" run `quorate ", " ask your operator to run `quorate "),
    ("`quorate inbox`", "the inbox"),
    ("`quorate status`", "a search"),
    ("`quorate info` says", "your operator can see"),
];

/// A message without flags and names of states.
pub(super) fn plain(text: &str) -> String {
    let mut text = PHRASES
        .iter()
        .fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
    for (command, words) in [
        ("`quorate status ", "the page of"),
        ("`quorate doctor --account ", "Your operator's check of"),
    ] {
        while let Some((before, rest)) = text.split_once(command) {
            let (name, rest) = rest.split_once('`').unwrap_or((rest, ""));
            let name = name.replace(" --account ", " on the account ");
            text = format!("{before}{words} {name}{rest}");
        }
    }
    let mut before = "";
    let words = text.split(' ').map(|word| {
        let name = word.trim_end_matches(['.', ',']);
        // Elsewhere, such a word may be a reference or a payee's name.
        let is_state = matches!(
            std::mem::replace(&mut before, word),
            "is" | "already" | "also"
        );
        let state = match Status::named(if is_state { name } else { "" }) {
            Status::Unknown => name,
            Status::Confirmed => "paid",
            Status::Released | Status::Collecting => "under way",
            Status::ThresholdReached | Status::Submitted => "being paid",
            Status::AbortedByzantine | Status::AbortedSplit | Status::AbortedTimeout => "stopped",
            _ => &name.to_lowercase(),
        };
        format!("{state}{}", &word[name.len()..])
    });
    Vec::from_iter(words).join(" ")
}

/// A message that follows its payment's reference, and so does not begin with it again.
pub(super) fn after(tx_id: &str, message: &str) -> String {
    let rest = message
        .strip_prefix(tx_id)
        .filter(|it| it.starts_with(" is ") || it.starts_with(" has "));
    rest.map_or_else(|| message.to_owned(), |rest| format!("it{rest}"))
}

/// The title of a finding, or of a ruling of the policy.
pub(super) fn title(reason: &str) -> &'static str {
    use Finding::*;
    let Some(finding) = Finding::of(reason) else {
        return match reason {
            "refuse" => "Refused by your policy",
            "wait" => "Over a spending limit",
            "hold" | "approve" => "What your policy says",
            _ => "Warning",
        };
    };
    match finding {
        NotFailed | Replacement | SharedMarker => "Replaces another payment",
        OtherAccount => "Also on another account",
        AccountBlocked => "Account blocked",
        BadAddressBook => "Payee list has an error",
        BadAddress | UnpayablePayee | NotAWallet | PayeeIsToken => "Money may be lost",
        AnswersFalse | BatchHeld | WouldFail | GasTooSmall | UnpayableToken => "Would fail",
        FalseFunction | DataOverrides => "Misleading description",
        PaidByEarlierCluster | PaidAlready => "Already paid",
        WrongDecimals => "Amount shown wrongly",
        NotEther => "Not paid in ether",
        ChainMemoRequired | MisplacedMemo => "Chain memo missing",
        Declined => "Declined",
        DeclinedBefore => "Declined before",
        DuplicateRow => "Twice in this list",
        SameInvoice | LikelyDuplicate => "Possible duplicate",
        SimilarId => "Similar reference",
        DoubtfulId | EarlierId => "Check the reference",
        FileDisagrees | FileWithoutChain | FileWithoutSafe | EditedFile => "Check the file",
        HiddenCells => "Hidden cells",
        UnreadPayment | OtherRows => "Payments left out",
        NumberFormat | AmbiguousAmount => "Check the amount",
        LookalikePayee => "Look-alike address",
        FormerAddress => "Former address",
        ApprovalRevoked => "An approval no longer counts",
        FinalityBroken => "May have been undone",
        CompetingRequest | Dissent => "Conflicting requests",
        BalanceTooLow | InsufficientFunds => "Balance too low",
        LimitWait => "Over a spending limit",
        AccountUnchecked | PartlySimulated | NotSimulated => "Not fully checked",
        BalanceUnknown => "Balance unknown",
        UnknownPayee => "Unknown payee",
        UnknownToken => "Unknown asset",
        KeylessPayee | OwnAddress | NoContract => "Check the address",
        ContractCall | FunctionNotShared => "Contract call",
        TokenAllowance => "Lets others take money",
        NotSigning => "Approvals are stopped",
        RoundedDown => "Rounded down",
        UnreadText | UnreadColumn => "Part of the file not read",
        FirstFunction => "New kind of call",
        UnusualAmount => "Unusually large",
        LargeShare => "Large part of the balance",
        Cost => "Extra cost",
        SameCall => "Recurring payment",
        FirstPayment => "First payment to a payee",
    }
}

/// The class of a finding. That of a routine one is empty.
pub(super) fn tone(reason: &str) -> &'static str {
    match (rank(reason), reason) {
        (Rank::Decisive(_), _) | (_, "refuse") => "bad",
        (Rank::Routine, _) | (_, "hold" | "approve") => "",
        _ => "warn",
    }
}

/// Findings, gravest first. One that could change the decision is never folded away.
pub(super) fn list(notices: &[Notice], tones: &[&str], names_rows: bool) -> Markup {
    let refusals = notices
        .iter()
        .filter(|it| it.reason == "refuse" && it.kind == "policy");
    let refusals = BTreeSet::from_iter(refusals.map(|it| format!(": \"{}\"", it.message)));
    let line = |it: &Notice| {
        let mut text = if names_rows {
            let message = after(&it.tx_id, &it.message);
            Notice {
                message,
                ..it.clone()
            }
            .to_string()
        } else {
            it.message.clone()
        };
        // The policy declines in the words of its refusal, which has its own notice.
        for quote in &refusals {
            text = text.replace(quote, " (see “Refused by your policy”)");
        }
        // A decline quotes what a person has written.
        html! { p { bdi { @if it.reason.starts_with("DECLINED") { (text) } @else { (plain(&text)) } } } }
    };
    let look = |it: &Group<'_>| match it.shown.iter().any(|it| it.kind.contains("only reported")) {
        true => ("", "What your policy would say if it were enforced"),
        false => (tone(it.reason), title(it.reason)),
    };
    let groups = groups(notices);
    html! {
        @for tone in tones { @for group in groups.iter().filter(|it| look(it).0 == *tone) {
            @let heading = html! { (look(group).1) @if group.count > 1 { " (" (group.count) ")" } };
            @let lines = html! {
                @for it in &group.shown { (line(it)) }
                @if !group.more.is_empty() {
                    details { summary { (group.more.len()) " more like this" } @for it in &group.more { (line(it)) } }
                }
            };
            @if *tone == "bad" {
                div .finding.notice.bad data-reason=(group.reason) { strong { (heading) } (lines) }
            } @else {
                details .finding.notice[!tone.is_empty()].(tone) data-reason=(group.reason) { summary { (heading) } (lines) }
            }
        } }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_message_loses_its_commands_and_states_but_keeps_its_references() {
        assert_eq!(
            super::plain(
                "OPEN is already THRESHOLD_REACHED, so see `quorate status OPEN` or add --round-down"
            ),
            "OPEN is already being paid, so see the page of OPEN or tick “Round down”"
        );
    }
}
