//! `quorate give-up --for-good` ends an id at any stage.

use quorate_console::prospects;
use quorate_protocol::command;
use quorate_wire::v1::{GiveUpForGoodRequest, GiveUpForGoodResponse, Prospect, ProspectKind};
use serde_json::json;

use super::{GiveUpArgs, account_of, advice_for_unpublished, outcome_json, show_related};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;
use crate::{prompt, reasons};

fn prospect_of(answer: &GiveUpForGoodResponse) -> Option<&Prospect> {
    answer.outcome.as_ref()?.prospect.as_ref()
}

fn is_unpublished(answer: &GiveUpForGoodResponse) -> bool {
    prospect_of(answer).is_some_and(|prospect| prospect.stop_unpublished)
}

fn told(answer: &GiveUpForGoodResponse) -> String {
    let text = match prospect_of(answer) {
        Some(prospect) if prospect.kind() == ProspectKind::Never => "the id has ended for good",
        _ if is_unpublished(answer) => {
            "the node has kept the give-up, and publishes it when it can"
        }
        _ => "the give-up is recorded",
    };
    text.to_owned()
}

async fn give_up(target: &Target, request: GiveUpForGoodRequest) -> Outcome<GiveUpForGoodResponse> {
    let client = Client::connect(target)?;
    let answer = client.give_up_for_good(request).await;
    let mut answer = answer.map_err(|failure| match failure.code() {
        Some(tonic::Code::Unimplemented) => failure.hint(
            "nothing was given up. Ending an id for good needs release 0.4.0 on all nodes. Until \
             then, ask the trustees to decline the request, which does not make a refund safe",
        ),
        _ => failure,
    })?;
    if let Some(outcome) = &mut answer.outcome {
        client.check_other_accounts(outcome).await;
    }
    Ok(answer)
}

/// Has the operator confirm an id that no node knows. With a typo, the real payment would go on while
/// the operator takes it for stopped.
fn confirm_unknown(tx_id: &str, account: Option<&str>, out: Out) -> Outcome {
    let cause = format!("this account has no request and no ballot with the id {tx_id}");
    if !prompt::can_ask(out) {
        let message = format!("nothing was given up, because {cause}");
        return Err(Failure::named("NOT_CONFIRMED", message).hint(format!(
            "check the spelling and the account with {}. The id of an invoice begins with its \
             payee. To keep anybody from ever using exactly this id, run {}",
            command!(on account, "quorate inbox --all"),
            command!(on account, "quorate give-up {} --for-good --even-if-unknown", tx_id)
        )));
    }
    out.note(format!("warning: {cause}"));
    prompt::confirm(out, "Give it up even so, so that it is never paid?", false)
}

pub(super) async fn run(args: &GiveUpArgs, out: Out) -> Outcome {
    let tx_id = args.tx.tx_id();
    let targets = args.operator.targets()?;
    let account = account_of(&targets);
    let account = account.as_deref();
    let ask = async |even_if_unknown| {
        let request = GiveUpForGoodRequest {
            tx_id: tx_id.clone(),
            even_if_unknown,
        };
        let act = async |target: &Target| give_up(target, request.clone()).await;
        each(targets.clone(), act).await
    };
    let mut round = ask(args.even_if_unknown).await;
    let is_unknown = round.answers.iter().all(|(_, answer)| {
        matches!(answer, Err(failure) if failure.reason() == Some(reasons::UNKNOWN_TRANSACTION))
    });
    if is_unknown {
        confirm_unknown(&tx_id, account, out)?;
        round = ask(true).await;
    }
    // Nodes that are asked at the same time answer before they have heard of each other.
    if round.good().count() > 1 {
        round = ask(true).await;
    }

    let outcome = prospects::furthest(round.good().flat_map(|answer| &answer.outcome)).cloned();
    let is_unpublished = round.good().any(is_unpublished);
    out.json_pretty(&json!({
        "tx_id": tx_id,
        "outcome": outcome_json(outcome.as_ref()),
        "stop_unpublished": is_unpublished,
        "nodes": round.json("GiveUpForGoodResponse"),
    }));
    let cancellations = || round.good().flat_map(|answer| &answer.cancellation);
    show_related(out, cancellations().flat_map(|progress| &progress.related));
    let warnings = cancellations().map(|progress| progress.warning.clone());
    let warning = warnings.max_by_key(String::len).unwrap_or_default();
    let shown = round.shown(out, told);
    prospects::print_all(out, outcome.as_slice(), account);
    if !warning.is_empty() {
        out.note(format!(
            "warning: {warning} To choose, run {} with --also TX or --let-pay TX",
            command!(on account, "quorate give-up {}", tx_id)
        ));
    }
    shown?;
    if is_unpublished {
        let message = "your node obeys, but the other trustees have not heard of it yet";
        return Err(Failure::unpublished_stop(message).hint(advice_for_unpublished(account)));
    }
    Ok(())
}
