//! Finds the rules in force, so that no step of the set-up relies on an old copy.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_protocol::Rules;
use quorate_tls::pki;

use crate::client::Client;
use crate::commands::rules;
use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::Out;
use crate::remote::Target;
use crate::setup_dirs::{Founder, Home};
use crate::setup_files::{Invitation, SetupFile as _};

const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// The later of two rules. Of equal rules it is `other`, unless that lacks the epoch's segment.
pub(super) fn newer(one: Arc<Rules>, other: Arc<Rules>) -> Outcome<Arc<Rules>> {
    match (
        one.find(&other.digest()).is_some(),
        other.find(&one.digest()).is_some(),
    ) {
        (true, true) if other.handover_segment().is_none() => Ok(one),
        (_, true) => Ok(other),
        (true, false) => Ok(one),
        (false, false) => Err(Failure::usage(format!(
            "epoch {} with the digest {} does not continue epoch {} of the cluster {}",
            other.epoch(),
            other.digest(),
            one.epoch(),
            one.cluster_id()
        ))
        .hint("compare `quorate rules show --history` with the other trustees")),
    }
}

/// Refuses a new account with a member whom the trustees have removed from their first account.
pub(super) fn check_nobody_has_left(new: &Rules, first: &Arc<Rules>) -> Outcome {
    let mut names = new.members().map(|it| &it.node_id);
    match names.find(|it| !first.is_member(it) && first.history().any(|old| old.is_member(it))) {
        None => Ok(()),
        Some(gone) => Err(Failure::usage(format!("{gone} would own the new account, but is no longer a trustee"))
            .hint("send no money to it. The founder repeats `quorate setup invite` while its node runs, with another name for the account if that is taken")),
    }
}

/// The newest verified rules of the same cluster, and whether the trustee's node has confirmed them.
pub(super) async fn newest(
    mut known: Arc<Rules>,
    home: &Home,
    out: Out,
) -> Outcome<(Arc<Rules>, bool)> {
    let id = known.cluster_id();
    let contexts = Contexts::load(&Contexts::path()?)?.contexts;
    let context = contexts
        .values()
        .flat_map(Context::each_account)
        .filter(|it| it.cluster_id == Some(id.to_string()))
        .min_by_key(|it| it.cacert != home.first().file("ca.crt"));
    // The context also leads to the trustee's directory if the command has no --dir.
    let beside = context
        .iter()
        .flat_map(|it| Home::beside(&it.cacert).each());
    if let Some(home) = home
        .each()
        .into_iter()
        .chain(beside)
        .find(|it| it.pinned() == Some(id))
    {
        let copy = home.setting("node.data_dir").map(|it| it + "/latest.rules");
        let paths = copy.into_iter().chain(home.setting("consensus.rules_path"));
        for path in paths.map(|it| home.file(&it)).filter(|it| it.exists()) {
            match rules::read(&path) {
                Ok(found) => known = newer(known, found)?,
                Err(why) => out.note(format!("warning: {}", why.message())),
            }
        }
    }
    let ask = async {
        let context = context.ok_or_else(|| Failure::usage("no context names this cluster"))?;
        let target = Target {
            name: context.endpoint.clone(),
            trustee_name: None,
            context,
            timeout: NODE_TIMEOUT,
        };
        rules::with_segments(&Client::connect(&target)?.rules().await?)
    };
    let why = match ask.await {
        Ok(live) if live.epoch() >= known.epoch() => return Ok((newer(known, live)?, true)),
        Ok(live) => format!("it is still in epoch {}", live.epoch()),
        Err(why) => why.message().to_owned(),
    };
    out.note(format!(
        "note: the rules of epoch {} are the newest on this machine, but your node has not confirmed them: {why}",
        known.epoch()
    ));
    Ok((known, false))
}

/// Brings the founder's copies of the rules up to date. A directory that has only the CA in force
/// becomes a founder's directory.
pub(super) async fn refresh(founder: &Founder, out: Out) -> Outcome {
    let ca = files::read_text(&pki::cluster_ca_cert(&founder.founder_dir));
    if !founder.first().invitation().exists() && ca.is_ok_and(|it| founder.home.trusts(&it)) {
        take_over(founder)?;
    }
    for it in founder.each().iter().filter(|it| it.rules().exists()) {
        let (rules, _) = newest(rules::read(&it.rules())?, &it.home, out).await?;
        files::write_atomically(&it.rules(), &rules.file().encode_to_vec())?;
    }
    Ok(())
}

/// Fills a founder's directory from the accounts that its own trustee has accepted.
pub(super) fn take_over(founder: &Founder) -> Outcome {
    let (home, first) = (&founder.home, founder.first());
    let Some(id) = home.pinned() else {
        return Err(
            Failure::usage(format!("{} has accepted no cluster", home.dir.display()))
                .hint("only a trustee can take over. Give its directory with --dir"),
        );
    };
    if Invitation::read(&first.invitation()).is_ok_and(|it| it.cluster_id != Some(id.to_string())) {
        return Err(Failure::usage(format!(
            "{} already belongs to a founder",
            founder.founder_dir.display()
        ))
        .hint("give a new --founder-dir for the new CA"));
    }
    let own = Invitation::read(&home.invitation())?;
    let ca = founder.ca(&own.cluster)?;
    founder.write_list(&[home.setting("accounts.name").unwrap_or(own.usual_name())])?;
    // The first account's invitation is written last, because it marks the directory as complete.
    for home in home.each().iter().rev() {
        let Some(path) = home.setting("consensus.rules_path") else {
            continue;
        };
        let (rules, own) = (
            rules::read(&home.file(&path))?,
            Invitation::read(&home.invitation())?,
        );
        let it = founder.of(own.account());
        if !it.rules().exists() {
            files::write_atomically(&it.rules(), &rules.file().encode_to_vec())?;
        }
        let cluster_id = Some(rules.cluster_id().to_string());
        Invitation {
            ca: ca.clone(),
            cluster_id,
            terms: None,
            ..own
        }
        .write(&it.invitation())?;
    }
    Ok(())
}
