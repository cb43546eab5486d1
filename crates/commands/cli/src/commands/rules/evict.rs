//! `quorate rules evict` removes a stolen key from all of a trustee's accounts, during a pause.
//!
//! The command is made of ordinary acts. It keeps nothing, and reads from each cluster how far the
//! removal has come, so it can be repeated at any time.
//!
//! | on each account, it | because |
//! |---|---|
//! | pauses | no policy may approve the thief's requests |
//! | asks about the consequences and the waiting payments | no timeout runs yet |
//! | proposes the removal, and lets it through the pause | a proposal tells the others that this operator is ready |
//! | votes once t remaining trustees have proposed it | their commands then all vote at once |
//! | proposes again if its ballot ends | the thief can open a ballot early, or abort one |

mod choice;
mod document;
mod payments;
mod removal;
mod report;
mod view;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::future::join_all;
use quorate_protocol::NodeId;

use self::removal::Removal;
use super::consequences::Consent;
use crate::accounts::warn_of_missed;
use crate::failure::{Failure, Outcome};
use crate::operator::as_operator;
use crate::output::Out;
use crate::remote::RemoteArgs;

/// How often the command looks at each account.
const LOOK_EVERY: Duration = Duration::from_secs(1);

const EXAMPLES: &str = "\
Examples:
  quorate rules evict carol
  quorate rules evict carol --yes --give-up invoice-17 --let-pay invoice-14

Every other trustee's operator runs this command on its node's machine, and leaves it running. You
need not agree on a time. The command pauses all your accounts at once, and then asks about the
consequences and about each SUBMITTED payment. It votes when t trustees have come that far, although
your policy refuses changes of the rules, and ends when the keys count for nothing.

It never resumes, and it stops if a colleague pauses your trustee again. Repeat it after an
interruption or a restart of your node, because the node then forgets what you have let through.";

/// Pause, and remove a trustee whose keys are stolen from all of your accounts
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct EvictArgs {
    /// The trustee whose keys are stolen
    #[arg(value_name = "NAME")]
    trustee: NodeId,

    /// The threshold afterwards, which all operators must give alike [default: unchanged]
    #[arg(long, value_name = "T")]
    threshold: Option<usize>,

    /// Let these SUBMITTED payments be paid. One that is already signed is then sent, even if other
    /// operators have given it up
    #[arg(long, value_name = "TX,...", value_delimiter = ',')]
    let_pay: Vec<String>,

    /// Give these SUBMITTED payments up. Nobody can withdraw that
    #[arg(long, value_name = "TX,...", value_delimiter = ',')]
    give_up: Vec<String>,

    #[command(flatten)]
    consent: Consent,

    /// Your node's configuration [default: the one that `quorate setup` wrote]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Seconds to wait for the other trustees and for the chain
    #[arg(long, value_name = "SECS", default_value_t = 21_600)]
    max_wait: u64,

    /// Ask nothing. This accepts no consequence, and decides about no payment
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) async fn run(args: &EvictArgs, out: Out) -> Outcome {
    let trustee = args.remote.trustee()?;
    as_operator(trustee.clone())?;
    payments::check_flags(args)?;
    let targets = args.remote.on_every_account(vec![trustee.clone()])?;
    if targets.len() > 1 && !args.consent.leave.is_empty() {
        let why =
            "--leave needs --account, because one symbol can name an asset on several accounts";
        return Err(Failure::usage(why)
            .hint("run the command without --leave first, so that all accounts are paused"));
    }
    let is_partial = targets.len() < trustee.each_account().len();
    let all = targets.into_iter().map(|target| Removal::new(args, target));
    let mut all = all.collect::<Outcome<Vec<_>>>()?;

    // A node that hangs must not delay the pause of another.
    join_all(all.iter_mut().map(|removal| removal.pause(out))).await;
    match is_partial {
        true => out.note("warning: this removes the keys from only one of your accounts"),
        false => warn_of_missed(&trustee, out).await,
    }
    let nodes = Vec::from_iter(all.iter().map(|removal| &removal.node));
    payments::warn_of_unknown_ids(args, &nodes, out).await;
    // All questions come before the first proposal, which tells the others that this operator is ready.
    for removal in &mut all {
        removal.ask(out).await;
    }
    let began = Instant::now();
    loop {
        for removal in &mut all {
            removal.advance(out).await;
        }
        if all.iter().all(Removal::has_ended) || began.elapsed().as_secs() >= args.max_wait {
            return report::end(args, &all, out).await;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
