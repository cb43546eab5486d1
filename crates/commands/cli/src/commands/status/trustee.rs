//! Reads and prints the overview of a trustee's accounts.

use std::path::PathBuf;

use quorate_console::configs;
use quorate_invoice::listed;
use quorate_node::monitoring::health::standing_to_json;
use quorate_node::{Condition, Config};
use quorate_wire::v1::{
    BallotState, GetRulesResponse, InfoResponse, ListPaymentsRequest, ListRequest, Paused,
    PaymentScope, PolicyMode, StandingKind,
};
use serde_json::{Value, json};
use tonic::Code;

use crate::accounts::warn_of_missed;
use crate::client::{Client, current};
use crate::doctor::headline::tone_of;
use crate::doctor::{Findings, Level, expiry, health, upkeep};
use crate::failure::{Exit, Failure, Outcome};
use crate::freshness::takes_votes;
use crate::operator::as_operator;
use crate::output::{Out, Tone, ago, clock_ms, message_json, stream_word};
use crate::reasons;
use crate::remote::{RemoteArgs, Target};

const NO_OPERATOR: &str = "only an operator can read this";

/// A value, or why it could not be read.
type Read<T> = Result<T, Unread>;

#[derive(Clone, PartialEq, Eq)]
enum Unread {
    NoAnswer,
    Because(String),
}

impl Unread {
    fn text(&self) -> &str {
        match self {
            Self::NoAnswer => "the node did not answer",
            Self::Because(why) => why,
        }
    }
}

/// A row of an account's table.
struct Row {
    label: String,
    tone: Tone,
    text: String,
    is_unanswered: bool,
}

/// What is known about one account.
#[derive(Default)]
pub(super) struct Account {
    pub(super) name: Option<String>,
    /// Why the node did not answer.
    pub(super) failure: Option<Failure>,
    /// The node's configuration, if it is on this machine.
    pub(super) config: Option<PathBuf>,
    pub(super) is_operator: bool,
    /// Whether the node is a member that follows the replicated log.
    pub(super) is_current: bool,
    /// Whether the trustees have removed this trustee.
    pub(super) has_left: bool,
    pub(super) is_quarantined: bool,
    pub(super) has_full_disk: bool,
    pub(super) has_no_spare: bool,
    pub(super) cannot_pay: bool,
    pub(super) paused: Option<Paused>,
    pub(super) inbox: u32,
    pub(super) open: u32,
    pub(super) submitted: usize,
    /// How many payees the address book has, if it could be read.
    pub(super) payees: Option<usize>,
    /// Whether something is unknown that every client may read.
    pub(super) is_incomplete: bool,
    pub(super) findings: Findings,
    /// Whether the node was set up on this machine, and nothing listens at its address.
    is_stopped: bool,
    /// Whether the account can pay, with the colour of that answer.
    standing: Option<(Tone, String)>,
    rows: Vec<Row>,
    json: Value,
}

impl Account {
    /// Adds a field to the JSON, and its row to the table unless the text is empty.
    fn row(&mut self, field: &str, read: Read<(Value, String)>) {
        let is_unanswered = matches!(read, Err(Unread::NoAnswer));
        let (json, tone, text) = match read {
            Ok((json, text)) => (json, Tone::Plain, text),
            Err(unread) => {
                let why = unread.text();
                self.json["unread"][field] = json!(why);
                (Value::Null, Tone::Faint, format!("unknown: {why}"))
            }
        };
        self.json[field] = json;
        let label = field.trim_end_matches("_ms").replace('_', " ");
        match self.rows.last_mut() {
            _ if text.is_empty() => {}
            // One row stands for everything that a silent node has not told.
            Some(last) if last.is_unanswered && is_unanswered => last.label = "its state".into(),
            _ => self.rows.push(Row {
                label,
                tone,
                text,
                is_unanswered,
            }),
        }
    }

    fn read<T>(&self, answer: Outcome<T>) -> Read<T> {
        answer.map_err(|it| match it.code() {
            _ if self.failure.is_some() => Unread::NoAnswer,
            Some(Code::PermissionDenied) if it.reason() == Some(reasons::WRONG_ROLE) => {
                Unread::Because(NO_OPERATOR.to_owned())
            }
            _ => Unread::Because(it.message().to_owned()),
        })
    }
}

pub(super) async fn run(remote: &RemoteArgs, out: Out) -> Outcome {
    let trustee = remote.trustee()?;
    let beside = |name| trustee.context.cacert.with_file_name(name);
    if beside("invitation.toml").exists()
        && trustee.context.cluster_id.is_none()
        && !beside("cluster.rules").exists()
    {
        let why = "this trustee has joined, but has accepted no cluster file yet";
        return Err(Failure::usage(why).hint(format!(
            "send your enrolment to the founder, and run {} with the file that you get back",
            crate::shell::accept(&trustee.context.cacert)
        )));
    }
    let targets = remote.on_every_account(vec![trustee.clone()])?;
    let all = futures_util::future::try_join_all(targets.iter().map(look)).await?;
    for (target, account) in targets.iter().zip(&all) {
        match &account.standing {
            Some((tone, line)) => out.line(format!(
                "{}: {}",
                out.bold(&target.name),
                out.paint(*tone, line)
            )),
            None => out.line(out.bold(&target.name)),
        }
        let rows = account
            .rows
            .iter()
            .map(|row| (&*row.label, row.tone, row.text.clone()));
        out.line(format!("{}\n", out.pairs(rows).trim_fmt()));
    }
    if !remote.names_an_account() && all.iter().all(|it| it.failure.is_none()) {
        warn_of_missed(&trustee, out).await;
    }
    let checklist = super::checklist::items(&targets, &all, out).await;
    crate::checklist::print(&checklist, out);
    let (why, command) = super::next::step(&all, remote, &trustee.name);
    out.line(format!("{} {why}\n  {command}", out.bold("Next:")));
    out.json_pretty(&json!({
        "accounts": Vec::from_iter(all.iter().map(|it| &it.json)),
        "checklist": crate::checklist::json(&checklist),
        "next": { "why": why, "command": command },
    }));
    let stopped = all.iter().filter(|account| account.is_stopped);
    let stopped = Vec::from_iter(stopped.filter_map(|account| account.config.as_deref()));
    let mut failures = all.iter().filter_map(|account| {
        let failure = account.failure.clone()?.on_account(account.name.as_deref());
        // Only the first failure is printed, so its advice must cover every stopped node.
        Some(match account.is_stopped {
            true => failure.hint(super::next::start(&stopped)),
            false => failure,
        })
    });
    failures.next().map_or(Ok(()), |it| {
        Err(match it.exit() {
            Exit::Deadline => Failure::new(Exit::Unavailable, "a node did not answer in time"),
            _ => it,
        })
    })
}

/// Makes all calls at once, so that a node that hangs costs one timeout.
async fn look(target: &Target) -> Outcome<Account> {
    let client = Client::connect(target)?;
    let operator =
        || Client::connect(&as_operator(target.clone()).map_err(|_| Failure::usage(NO_OPERATOR))?);
    let count = |scope: PaymentScope| {
        client.list_payments(ListPaymentsRequest {
            scope: scope.into(),
            page_size: 1,
            ..Default::default()
        })
    };
    let submitted = ListRequest {
        states: vec![BallotState::Submitted.into()],
        ..Default::default()
    };
    let (serves, rules, book, inbox, open, submitted, policy, info, peers) = tokio::join!(
        takes_votes(target, target.timeout),
        client.rules(),
        client.get_address_book(),
        count(PaymentScope::Inbox),
        count(PaymentScope::Open),
        client.list(submitted),
        client.get_policy(Default::default()),
        async { operator()?.info(Default::default()).await },
        async { operator()?.peers(Default::default()).await },
    );
    let (name, local) = (&target.name, upkeep::local(target));
    let mut it = Account {
        name: client.account().map(str::to_owned),
        config: local.as_ref().ok().map(|it| it.0.clone()),
        json: json!({ "account": target.context.account, "unread": {} }),
        ..Account::default()
    };
    let rules = rules.map_err(|failure| {
        // A node that has never started has no data yet.
        it.config = configs::of_context(&target.context);
        let set_up = it
            .config
            .as_ref()
            .filter(|it| it.with_file_name("invitation.toml").exists());
        it.failure = Some(match set_up {
            Some(config) if failure.is_connection_refused() => {
                it.is_stopped = true;
                failure.hint(super::next::start(&[config.as_path()]))
            }
            _ => failure,
        });
        Unread::NoAnswer
    });
    it.json["error"] = json!(it.failure.as_ref().map(Failure::to_json));
    let (info, peers, policy) = (it.read(info), it.read(peers), it.read(policy));
    it.is_operator = info.is_ok() || it.failure.is_some() && operator().is_ok();
    let waiting = it.read(inbox.and_then(|inbox| Ok((inbox.total, open?.total, submitted?))));

    it.json["standing"] = Value::Null;
    if let Ok(policy) = &policy {
        let standing = policy.standing.as_ref();
        it.json["standing"] = json!(standing.map(standing_to_json));
        it.standing = Some((tone_of(standing), health::first_line(standing).to_owned()));
        it.cannot_pay = standing.is_some_and(|standing| {
            matches!(
                standing.kind(),
                StandingKind::CannotPay | StandingKind::CutOff
            )
        });
    }
    let network = rules.clone().map(|it| quorate_chains::network(&it));
    it.row(
        "network",
        network.map(|it| (json!(it), it.unwrap_or_default())),
    );
    let address = rules.and_then(|it| address(&it, info.as_ref().ok(), serves == Some(true)));
    it.is_current = address.is_ok();
    it.has_left = info.as_ref().is_ok_and(health::has_left);
    it.is_quarantined = info.as_ref().is_ok_and(health::is_quarantined);
    let has = |condition| info.as_ref().is_ok_and(|info| health::has(info, condition));
    it.has_full_disk = has(Condition::NoRoom);
    it.has_no_spare = has(Condition::NoNodeToSpare);
    let (book, waiting) = (
        address.clone().and(it.read(book)),
        address.clone().and(waiting),
    );
    it.is_incomplete = policy.is_err()
        || waiting.is_err()
        || !book
            .as_ref()
            .is_ok_and(|it| it.assets.iter().all(|it| it.balance_error.is_empty()));
    it.payees = book.as_ref().ok().map(|book| book.payees.len());
    it.row("address", address);
    it.row(
        "balances",
        book.map(|book| {
            let each = book.assets.iter().map(|it| match &*it.balance_error {
                "" => format!("{} {}", it.balance, it.symbol),
                why => format!("{} unknown: {why}", it.symbol),
            });
            (
                book.assets
                    .iter()
                    .map(|it| message_json("Asset", it))
                    .collect(),
                listed(each, usize::MAX),
            )
        }),
    );
    let chain = info.iter().flat_map(|info| &info.chain_status);
    let troubles = chain.flat_map(|chain| &chain.troubles);
    let left = troubles.filter(|trouble| trouble.trouble == "money_left_behind");
    let left = Vec::from_iter(left.map(|trouble| trouble.detail.as_str()));
    if info.is_ok() {
        it.row("left_behind", Ok((json!(left), left.join("\n"))));
    }
    let waiting = waiting.map(|(inbox, open, page)| {
        let (submitted, has_more) = (page.ballots.len(), !page.next_page_token.is_empty());
        (it.inbox, it.open, it.submitted) = (inbox, open, submitted);
        let least = if has_more { "at least " } else { "" };
        (
            json!({ "inbox": inbox, "open": open, "submitted": submitted, "more_submitted": has_more }),
            format!("{inbox} in your inbox, {open} requested and not ended, {least}{submitted} SUBMITTED"),
        )
    });
    it.row("waiting", waiting);
    it.paused = policy.clone().ok().and_then(|it| it.paused);
    it.row(
        "policy",
        policy.clone().map(|it| {
            let word = match it.mode() {
                PolicyMode::Unspecified => "none",
                PolicyMode::Enforce => "enforced",
                PolicyMode::Report => "reporting",
                PolicyMode::Unusable => "unusable",
            };
            (json!(word), word.to_owned())
        }),
    );
    it.row(
        "paused",
        policy.clone().map(|it| match it.paused {
            Some(pauses) => {
                let lines = pauses.all().map(|pause| {
                    let who = format!("by {}, {}", pause.client, when(pause.since_ms));
                    format!("{who}\n{}", pause.reason).trim_end().to_owned()
                });
                (json!(true), Vec::from_iter(lines).join("\n"))
            }
            None => (json!(false), String::new()),
        }),
    );
    it.row(
        "node",
        info.clone().map(|info| {
            let problems = info.causes.iter().chain(&info.warnings);
            let details =
                String::from_iter(problems.filter_map(|problem| {
                    match Condition::named(&problem.cause)? {
                        Condition::TooFewAtWork => {
                            Some(format!("\n{}\n{}", problem.detail, health::TOO_FEW))
                        }
                        Condition::NoRoom | Condition::DiskLow => {
                            Some(format!("\n{}", problem.detail))
                        }
                        _ => None,
                    }
                }));
            let [causes, warnings] = [info.causes, info.warnings]
                .map(|all| Vec::from_iter(all.into_iter().map(|it| it.cause)));
            let mut text = if info.ready { "ready" } else { "not ready" }.to_owned();
            if causes.len() + warnings.len() > 0 {
                text += &format!(" ({})", listed(causes.iter().chain(&warnings), 6));
            }
            text += &details;
            if !info.signing_stopped.is_empty() {
                text += &format!("\n{}", info.signing_stopped);
            }
            (
                json!({ "ready": info.ready, "causes": causes, "warnings": warnings }),
                text,
            )
        }),
    );
    it.row(
        "peers",
        peers.clone().map(|all| {
            let each = all.peers.iter().map(|it| (&it.node_id, stream_word(it).0));
            (
                each.clone()
                    .map(|(id, word)| json!({ "node_id": id, "stream": word }))
                    .collect(),
                listed(each.map(|(id, word)| format!("{id} {word}")), usize::MAX),
            )
        }),
    );

    let config = local.as_ref().map(|it| &it.1).map_err(String::clone);
    let backup = config.clone().and_then(upkeep::last_backup);
    it.row(
        "last_backup_ms",
        backup.clone().map_err(Unread::Because).map(|at| {
            (
                json!(at.unwrap_or(0)),
                at.map_or("none recorded".into(), when),
            )
        }),
    );
    next_expiry(&mut it, target, info.as_ref().ok(), config.ok());
    if let Ok(info) = &info {
        health::examine(
            name,
            target.context.account.as_deref(),
            info,
            &peers.unwrap_or_default().peers,
            None,
            &mut it.findings,
        );
        if !upkeep::is_dev(&info.cluster_name, &info.listen_addr) {
            if let Ok(policy) = policy {
                upkeep::policy(name, policy.mode(), &mut it.findings);
            }
            if let (Ok(_), Ok((_, config))) = (backup, &local) {
                upkeep::backup(name, config, &mut it.findings);
            }
        }
    }
    it.findings.0.retain(|it| it.level > Level::Good);
    Ok(it)
}

/// The address in force. A node that is cut off may know only an address where removed keys sign.
fn address(
    answer: &GetRulesResponse,
    info: Option<&InfoResponse>,
    takes_votes: bool,
) -> Read<(Value, String)> {
    let rules = current(answer).map_err(|failure| Unread::Because(failure.to_string()))?;
    let is_member = rules
        .members()
        .any(|it| it.node_id.as_str() == answer.node_id);
    if !is_member || info.is_some_and(health::has_left) {
        return Err(Unread::Because("this node is no longer a member".into()));
    }
    if !takes_votes {
        return Err(Unread::Because(
            "the node takes no votes now, so it may be out of date".into(),
        ));
    }
    let Some(address) = rules.settlement().account() else {
        return Ok((
            Value::Null,
            "none, because this account takes no deposits".into(),
        ));
    };
    let mut states = answer.proposals.iter().map(|it| it.state());
    let caution =
        if states.any(|it| matches!(it, BallotState::ThresholdReached | BallotState::Submitted)) {
            " (send nothing until the change of the rules has ended)"
        } else if info.is_some_and(|info| health::has(info, Condition::AccountWrong)) {
            " (read `quorate doctor` before you send money)"
        } else {
            ""
        };
    Ok((json!(address), format!("{address}{caution}")))
}

/// Adds the earliest expiry among the TLS files that can be read, and names the others.
fn next_expiry(
    account: &mut Account,
    target: &Target,
    info: Option<&InfoResponse>,
    config: Option<&Config>,
) {
    let context = &target.context;
    let files = [&context.cert, &context.cacert]
        .into_iter()
        .chain(&context.operator_cert)
        .chain(config.map(|it| &it.mtls.node_cert_path));
    let files = files.map(|it| (it, upkeep::certificate_ends(it)));
    let own = "the node's TLS certificate";
    let mut ends = Vec::from_iter(info.map(|it| (it.certificate_not_after_ms, own.to_owned())));
    let mut unread = Vec::new();
    if config.is_none() {
        unread.extend(info.is_none().then(|| own.to_owned()));
        unread.push("the node's CAs and revocation lists".to_owned());
    }
    for (path, read) in files.chain(config.into_iter().flat_map(upkeep::authorities)) {
        match read {
            Ok(at) => ends.push((at, path.display().to_string())),
            Err(why) => unread.push(format!("{} ({why})", path.display())),
        }
    }
    let first = ends.into_iter().min().map(|(at, what)| {
        expiry(&mut account.findings, &what, at, clock_ms());
        let mut text = format!("{}: {what}", when(at));
        if !unread.is_empty() {
            text += &format!("\nnot read: {}", unread.join(", "));
        }
        (json!({ "at_ms": at, "of": what, "unread": unread }), text)
    });
    account.row(
        "next_expiry",
        first.ok_or(Unread::Because(unread.join(", "))),
    );
}

fn when(ms: u64) -> String {
    let time = quorate_date::Style::Plain.format(ms).unwrap_or_default();
    format!("{time} UTC ({})", ago(ms, clock_ms()))
}
