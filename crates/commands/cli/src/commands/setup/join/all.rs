//! Gives each account of an invitation its flags, joins the accounts, and writes one enrolment.

use std::net::SocketAddr;
use std::path::PathBuf;

use quorate_protocol::{Address, NodeId, command};
use serde_json::json;

use super::{JoinArgs, join};
use crate::chains::Chain;
use crate::commands::setup::account::value_for;
use crate::failure::{Failure, Outcome};
use crate::keys::KeyArgs;
use crate::output::Out;
use crate::setup_dirs::Home;
use crate::setup_files::{Envelope, Invitation, SetupFile as _};

/// What the command line says about one account.
pub(super) struct Given<'a> {
    /// See [`Envelope::is_whole`].
    pub(super) is_whole: bool,
    pub(super) invitation: PathBuf,
    pub(super) home: &'a Home,
    pub(super) name: Option<NodeId>,
    pub(super) address: Option<Address>,
    pub(super) listen_addr: Option<SocketAddr>,
    pub(super) rpc_url: Option<String>,
    pub(super) rpc_cookie_path: Option<PathBuf>,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) policy: Option<PathBuf>,
    pub(super) keys: &'a KeyArgs,
    pub(super) wallet_key_uri: Option<String>,
}

/// The invitations that the trustee has joined with.
fn joined(home: &Home) -> Outcome<Envelope<Invitation>> {
    let first = Invitation::read(&home.invitation())
        .map_err(|it| it.hint("give the invitation that the founder has sent"))?;
    let all = home.each().into_iter().filter(|it| it.added.is_some());
    let mut all = all
        .map(|it| Invitation::read(&it.invitation()))
        .collect::<Outcome<Vec<_>>>()?;
    let name = all
        .iter()
        .find_map(|it| Some(it.account.as_ref()?.first.clone()));
    let name = name.unwrap_or(first.usual_name());
    all.insert(0, first);
    Ok(Envelope::new(Some(name), all))
}

/// Divides the flags among the accounts. A flag that names no account is for those that the
/// invitation adds, so that it cannot change a running account by mistake.
fn divide<'a>(
    args: &'a JoinArgs,
    all: &Envelope<Invitation>,
    no_keys: &'a KeyArgs,
) -> Outcome<Vec<Given<'a>>> {
    let names = Vec::from_iter(all.accounts.iter().filter_map(|it| all.name(it)));
    if let Some(other) = args.account.as_deref().filter(|it| !names.contains(it)) {
        return Err(
            Failure::usage(format!("the invitation lists no account {other}"))
                .hint("remove --account"),
        );
    }
    let adds = args.invitation.is_some()
        && args.home.pinned().is_some()
        && all.accounts.iter().any(|it| it.terms.is_some());
    let meant = |fits: fn(Chain) -> bool| {
        let meant = all
            .accounts
            .iter()
            .filter(|it| match args.account.as_deref() {
                None => {
                    all.accounts.len() == 1 || fits(it.chain()) && (!adds || it.terms.is_some())
                }
                named => named == all.name(it),
            });
        Vec::from_iter(meant.map(|it| all.name(it).unwrap_or_default()))
    };
    let (any, paying) = (meant(|_| true), meant(|it| it.profile().is_some()));
    let (cookies, wallets) = (
        meant(|it| it.takes("--rpc-cookie-path")),
        meant(Chain::has_wallets),
    );
    let first = any.get(..1).unwrap_or_default();
    let given = |invitation| {
        let own = all.name(invitation).unwrap_or_default();
        Ok(Given {
            is_whole: all.is_whole(),
            invitation: args.invitation.clone().unwrap_or(args.home.invitation()),
            home: &args.home,
            name: args.name.clone(),
            address: value_for(("--address", &args.address), own, &names, first)?,
            listen_addr: value_for(("--listen-addr", &args.listen_addr), own, &names, first)?,
            rpc_url: value_for(("--rpc-url", &args.rpc_url), own, &names, &paying)?,
            rpc_cookie_path: value_for(
                ("--rpc-cookie-path", &args.rpc_cookie_path),
                own,
                &names,
                &cookies,
            )?,
            data_dir: value_for(("--data-dir", &args.data_dir), own, &names, first)?,
            policy: value_for(("--policy", &args.policy), own, &names, first)?,
            keys: if any.contains(&own) {
                &args.keys
            } else {
                no_keys
            },
            wallet_key_uri: value_for(
                ("--wallet-key-uri", &args.wallet_key_uri),
                own,
                &names,
                &wallets,
            )?,
        })
    };
    all.accounts.iter().map(given).collect()
}

pub(in crate::commands::setup) async fn run(args: JoinArgs, out: Out) -> Outcome {
    let (home, no_keys) = (&args.home, KeyArgs::default());
    let all = args
        .invitation
        .as_deref()
        .map_or_else(|| joined(home), Envelope::open)?;
    let own = || home.setting("node.node_id").unwrap_or_default();
    let (mut enrolments, mut results, mut left) = (Vec::new(), Vec::new(), Vec::new());
    for (invitation, given) in all.accounts.iter().zip(divide(&args, &all, &no_keys)?) {
        let name = all.name(invitation);
        if let Some(name) = name {
            if !enrolments.is_empty() && !invitation.trustees.contains(&own()) {
                out.note(format!(
                    "warning: you are not invited to the account {name}"
                ));
                continue;
            }
            if args.account.as_ref().is_some_and(|it| it != name)
                && !home.of(invitation.account())?.config().exists()
            {
                left.push(name);
                continue;
            }
            out.line(format!("account        {}", out.bold(name)));
        }
        let (enrolment, json) = join(&given, invitation, out)
            .await
            .map_err(|it| it.on_account(name))?;
        enrolments.push(enrolment);
        results.push((name, json));
    }
    let enrolments = Envelope::new(all.first_account.clone(), enrolments);
    let file = left
        .is_empty()
        .then(|| enrolments.save(&own(), "enrolment"))
        .transpose()?;
    crate::commands::setup::print_json(out, results, ("enrolment", json!(file)));
    let Some(file) = file else {
        out.line(format!(
            "There is no enrolment yet. Next, join {}.",
            left.join(", ")
        ));
        return Ok(());
    };
    let first = &all.accounts[0];
    let who = match first.terms.is_some() || home.of(first.account())?.pinned().is_some() {
        true => format!(
            "the founder, who runs {}, adding any other trustees' enrolments",
            command!("quorate setup finish {}", file)
        ),
        false => format!(
            "all trustees, who run {}, adding --remove NAME if you replace a trustee. If you are a \
             trustee with new keys, they give --replace-key instead of --add",
            command!("quorate rules change --add {} --allow", file)
        ),
    };
    let answer = all.file_name(&first.cluster, "cluster");
    out.line(format!(
        "Next, send {file} to {who}.\nYou will get {answer} back. Then run:\n  {}",
        command!("quorate setup accept {} --dir {}", answer, home.dir_flag()).line()
    ));
    Ok(())
}
