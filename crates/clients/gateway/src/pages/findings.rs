//! Shows the findings of a review under short titles.

use std::collections::BTreeSet;

use maud::{Markup, html};
use quorate_invoice::warning::{Rank, rank};
use quorate_invoice::{Finding, quoted};
use quorate_protocol::message::{Fact, Part};
use quorate_review::{Group, Notice, NoticeKind, groups};

use super::wording;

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
        OtherValueDeclined => "Reference declined by a colleague",
        RequesterLeft => "Requester was removed",
        DuplicateRow => "Twice in this list",
        SameInvoice | LikelyDuplicate => "Possible duplicate",
        SimilarId => "Similar reference",
        PossibleRepeat => "May be an earlier payment",
        UnsafeCorrection => "May be paid twice",
        AcceptedDoubt => "The requester accepted a doubt",
        DoubtfulId | EarlierId => "Check the reference",
        FileDisagrees | FileWithoutChain | FileWithoutSafe | EditedFile => "Check the file",
        HiddenCells => "Hidden cells",
        ZeroAmount => "Amount of zero",
        OtherAddress => "Another wallet than before",
        RepeatedRun => "The same period may be paid twice",
        UnreadPayment | OtherRows => "Payments left out",
        NumberFormat | AmbiguousAmount => "Check the amount",
        LookalikePayee => "Look-alike address",
        FormerAddress => "Former address",
        ApprovalRevoked => "An approval no longer counts",
        FinalityBroken => "May have been undone",
        NotOnChain => "May not have arrived",
        CompetingRequest | Dissent => "Conflicting requests",
        BalanceTooLow | InsufficientFunds => "Balance too low",
        LimitWait => "Over a spending limit",
        AccountUnchecked | RunUnchecked | PartlySimulated | NotSimulated | LogsUnread => {
            "Not fully checked"
        }
        DetailsMissing => "Details missing",
        BalanceUnknown => "Balance unknown",
        UnknownPayee => "Unknown payee",
        UnknownToken => "Unknown asset",
        KeylessPayee | OwnAddress | NoContract => "Check the address",
        MixedScripts => "The text may deceive",
        ContractCall | FunctionNotShared => "Contract call",
        TokenAllowance => "Lets others take money",
        GivenUp => "Given up by your operator",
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
        // These are not decisive only because an older client could then never confirm its review.
        _ if reason == Finding::AcceptedDoubt.reason() => "bad",
        _ if reason == Finding::MixedScripts.reason() => "bad",
        _ if Finding::of(reason).is_some_and(Finding::is_doubt) => "bad",
        (Rank::Decisive(_), _) | (_, "refuse") => "bad",
        (Rank::Routine, _) | (_, "hold" | "approve") => "",
        _ => "warn",
    }
}

/// Which row a finding is about. People know a payee's name better than a reference made up from it.
fn place(notice: &Notice) -> String {
    match (&*notice.payee, notice.row) {
        ("", _) => notice.place(),
        (name, None) => format!("{}: ", quoted(name)),
        (name, Some(row)) => format!("row {row}, {}: ", quoted(name)),
    }
}

/// Findings, gravest first. One that could change the decision is never folded away.
pub(super) fn list(notices: &[Notice], tones: &[&str], names_rows: bool) -> Markup {
    let refusals = notices
        .iter()
        .filter(|notice| notice.reason == "refuse" && notice.kind == NoticeKind::Policy);
    let refusals = BTreeSet::from_iter(refusals.map(|notice| &notice.message.text));
    let word = |part: Part<'_>| match part.fact {
        // The policy declines in the words of its refusal, which has its own notice.
        Some(Fact::DeclineReason(reason)) if refusals.contains(reason) => {
            format!(" (see “{}”)", title("refuse"))
        }
        _ => wording::part(part),
    };
    let line = |notice: &Notice| {
        let text = String::from_iter(notice.message.parts().into_iter().map(word));
        html! { p { bdi { @if names_rows { (place(notice)) } (text) } } }
    };
    let is_only_reported = |notice: &Notice| notice.kind == NoticeKind::ReportedPolicy;
    let look = |it: &Group<'_>| match it.shown.iter().any(is_only_reported) {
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
    use quorate_invoice::warning::compare;
    use quorate_protocol::wire::Payment;

    use super::*;

    #[test]
    fn a_duplicate_is_named_as_it_was_typed() {
        let mut payments = ["q1--assets", "q2"].map(|tx_id| Payment {
            tx_id: tx_id.into(),
            payee: "acme".into(),
            ..Payment::default()
        });
        compare(&mut payments);
        let notices = Notice::about(&payments[1], Some(3));
        let page = list(&notices, &["bad", "warn", ""], true).into_string();
        let expected = "row 3, q2: this list also has the same payment as q1--assets.";
        assert!(page.contains(expected), "{page}");
    }
}
