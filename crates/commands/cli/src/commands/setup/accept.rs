//! `quorate setup accept` checks the cluster file, and completes the trustee's configuration.
//! Nothing of the file is installed before all of it has been checked.

mod invited;
mod steps;
mod tls;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use prost::Message as _;
use quorate_chains::genesis::read_rules;
use quorate_crypto::read_member;
use quorate_node::config::Explained;
use quorate_node::run::keys::open_keys;
use quorate_protocol::chain_key::ChainKey;
use quorate_protocol::{Address, ClusterId, NodeId, Rules, command};
use quorate_tls::Identity;
use quorate_tls::pki::{self, NodeFiles};
use serde_json::json;

use self::invited::check_rules;
use super::configure::{self, Accepted, Wishes};
use super::{account, fingerprint, in_force};
use crate::commands::policy::write_starting_files;
use crate::config_file::{self, Setting, path, text};
use crate::contexts::Contexts;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::notices;
use crate::output::{Out, clock_ms};
use crate::prompt::{can_ask, or_ask};
use crate::setup_dirs::{Home, PolicyFiles, pem_blocks};
use crate::setup_files::{ClusterFile, Envelope, Invitation, SetupFile as _};

const EXAMPLES: &str = "\
Examples:
  quorate setup accept treasury.cluster       in a terminal, asks for the rest
  quorate setup accept treasury.cluster --fingerprint HEX --daily-limit '0.5 ETH' --backup-key age1…

Every trustee must accept the same fingerprint, so compare it with all of them over a channel that
you trust. Otherwise the founder could give you rules in which it holds the others' keys.

Repeat the command with a newer cluster file to install a renewed TLS certificate or revocation
list. A running node needs no restart for that. `quorate setup configure` changes your other answers.";

/// Step 4, for each trustee: check the cluster file, and complete the configuration
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct AcceptArgs {
    /// The cluster file from the founder
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The fingerprint that all trustees have agreed on. A new account or a new cluster CA needs it
    #[arg(long, value_name = "HEX", value_parser = read_fingerprint)]
    fingerprint: Option<blake3::Hash>,

    /// The agreed cluster id, for a file without a fingerprint [default: the one accepted earlier]
    #[arg(long, value_name = "HEX")]
    cluster_id: Option<ClusterId>,

    #[command(flatten)]
    wishes: Wishes,

    #[command(flatten)]
    home: Home,
}

/// One account of a cluster file, which has been checked.
struct Account<'a> {
    /// The name, if the file is for all accounts.
    name: Option<&'a str>,
    home: Home,
    invitation: Invitation,
    /// The rules in the file.
    offered: Arc<Rules>,
    /// The newest rules that the file, the disk or the node has.
    rules: Arc<Rules>,
    /// Whether the account is accepted for the first time.
    is_new: bool,
    /// Whether the trustee's running node has confirmed `rules`.
    is_live: bool,
    /// Whether this command has written the starting policy.
    got_policy: bool,
    peers: Vec<String>,
    wallet: Option<ChainKey>,
}

fn read_fingerprint(text: &str) -> Result<blake3::Hash, String> {
    blake3::Hash::from_hex(text.trim()).map_err(|why| why.to_string())
}

fn own_name(home: &Home) -> Outcome<NodeId> {
    let name = home.setting("node.node_id").and_then(|it| it.parse().ok());
    name.ok_or_else(|| {
        Failure::usage(format!(
            "cannot read node.node_id from {}",
            home.config().display()
        ))
        .hint(format!(
            "first run {} with your invitation. If you have joined, repeat this command as the \
             same user and with the same --dir",
            command!("quorate setup join FILE --dir {}", home.dir_flag())
        ))
    })
}

fn stage(dir: &Path, name: &str, bytes: &[u8]) -> Outcome<PathBuf> {
    files::write_atomically(&dir.join(name), bytes).map(|()| dir.join(name))
}

/// A line by which [`is_later`] orders cluster files, because each `setup finish` dates and
/// numbers a new revocation list. A date in the future must not block every later file.
fn edition(dir: &Path, file: &Envelope<ClusterFile>) -> Option<String> {
    let list = stage(dir, "edition", file.accounts.first()?.crl.as_bytes()).ok()?;
    let list = pki::show_crls(&list)
        .ok()?
        .into_iter()
        .max_by_key(|it| it.this_update_ms)?;
    let made_ms = list.this_update_ms.min(clock_ms());
    let ca = blake3::hash(list.issuer.as_bytes());
    Some(format!("# {made_ms:020} {:020} {ca}", list.number))
}

/// Dates order only the editions of different CAs, because the founder's clock may have been wrong.
fn is_later(line: &str, edition: &str) -> bool {
    let [own, other] = [line, edition].map(|it| Vec::from_iter(it.split(' ')));
    match (&own[..], &other[..]) {
        (["#", _, number, ca], [_, _, offered, issuer]) if ca == issuer => number > offered,
        (["#", made, ..], _) => Some(made) > other.get(1),
        _ => false,
    }
}

impl AcceptArgs {
    fn refuse(&self, why: impl std::fmt::Display) -> Failure {
        Failure::failed(format!("{} was not accepted: {why}", self.file.display())).hint(
            "tell all other trustees, and send no money to this cluster until you know the reason",
        )
    }

    /// Checks one account against the invitation, the trustee's keys and the rules in force.
    async fn check<'a>(
        &self,
        name: Option<&'a str>,
        part: &ClusterFile,
        offered: Arc<Rules>,
        out: Out,
    ) -> Outcome<Account<'a>> {
        let home = self.home.of(part.account())?;
        let (own, pinned) = (own_name(&home)?, home.pinned());
        let invitation = Invitation::read(&home.invitation())?;
        let (_, member) =
            read_member(&NodeFiles::in_dir(&home.dir, &own).member).map_err(Failure::failed)?;
        let question =
            "Which cluster id have all trustees agreed on? Get it in another way than the file.";
        let agreed = match name {
            None => Some(or_ask(
                out,
                self.cluster_id.or(pinned),
                "--cluster-id",
                question,
            )?),
            Some(_) => self.cluster_id.filter(|_| home.added.is_none()),
        };
        if let Some(other) = pinned
            .into_iter()
            .chain(agreed)
            .find(|it| *it != offered.cluster_id())
        {
            return Err(self.refuse(format!("its rules do not have the cluster id {other}")));
        }
        let (rules, is_live) = match pinned {
            Some(_) => in_force::newest(offered.clone(), &home, out).await?,
            None => (offered.clone(), false),
        };
        let known = rules
            .find(&offered.digest())
            .and_then(|it| it.handover_segment());
        if known
            .zip(offered.handover_segment())
            .is_some_and(|(own, other)| own != other)
        {
            let why = format!(
                "its epoch {} began at another segment than yours",
                offered.epoch()
            );
            return Err(self
                .refuse(why)
                .hint("see \"The segment that began the epoch\" in docs/operate/rules.md"));
        }
        check_rules(&rules, &invitation, &member).map_err(|it| self.refuse(it))?;
        let peers = peers(part, &rules, &own).map_err(|it| self.refuse(it))?;
        Ok(Account {
            name,
            home,
            invitation,
            offered,
            rules,
            is_new: pinned.is_none(),
            is_live,
            peers,
            wallet: None,
            got_policy: false,
        })
    }

    /// Returns the accounts to install, and the reasons against others. An added account that does not
    /// fit must not keep a running trustee from renewing its TLS certificate.
    async fn check_all<'a>(
        &self,
        file: &'a Envelope<ClusterFile>,
        offered: Vec<Arc<Rules>>,
        out: Out,
    ) -> Outcome<(Vec<Account<'a>>, Vec<String>)> {
        let (own, mut all, mut unfit) =
            (own_name(&self.home)?, Vec::<Account<'_>>::new(), Vec::new());
        for (part, rules) in file.accounts.iter().zip(offered) {
            let (name, home) = (file.name(part), self.home.of(part.account())?);
            let is_awaited = home.config().exists() && home.pinned().is_none();
            if !all.is_empty() && (home.is_retired() || !rules.is_member(&own) && !is_awaited) {
                out.note(format!(
                    "warning: the account {} is left out, because you are not its trustee or have \
                     removed it from accounts.all",
                    name.unwrap_or_default()
                ));
                continue;
            }
            let checked = self.check(name, part, rules, out).await.and_then(|it| {
                match all.first().filter(|_| it.is_founded_now()) {
                    Some(first) => {
                        in_force::check_nobody_has_left(&it.rules, &first.rules).map(|()| it)
                    }
                    None => Ok(it),
                }
            });
            match checked.map_err(|it| it.on_account(name)) {
                Err(why) if all.first().is_some_and(|it| !it.is_new) => {
                    unfit.push(why.message().to_owned())
                }
                checked => all.push(checked?),
            }
        }
        all.retain(|it| unfit.is_empty() || !it.is_new);
        Ok((all, unfit))
    }

    /// An old file and its fingerprint must not bring back a CA that the trustees have replaced.
    fn check_is_later(&self, ca: &str, has_old_rules: bool) -> Outcome {
        let trusted = pem_blocks(&files::read_text(&self.home.file("ca.crt")).unwrap_or_default());
        let is_older = |made| trusted.iter().any(|it| tls::made_ms(it) > Some(made));
        let what = match has_old_rules {
            true => "rules are",
            false if tls::made_ms(ca).is_some_and(is_older) => "CA is",
            false => return Ok(()),
        };
        let why = format!(
            "it is outdated. Its {what} older than yours, so it cannot replace your cluster CA"
        );
        Err(self
            .refuse(why)
            .hint("ask the present founder for a new file from `quorate setup finish`"))
    }

    /// Demands the fingerprint if the file brings anything that the trustee has not accepted before.
    /// No message shows the file's own fingerprint, because the trustee could then copy it.
    fn compare(&self, found: blake3::Hash, news: Option<&str>, out: Out) -> Outcome {
        let question = format!(
            "This file {}. Which fingerprint have all trustees agreed on for it? Get it in another way than the file.",
            news.unwrap_or_default()
        );
        let known = news.is_none().then_some(found);
        match or_ask(out, self.fingerprint.or(known), "--fingerprint", &question)? {
            agreed if agreed == found => Ok(()),
            agreed => Err(self.refuse(format!("it does not have the fingerprint {agreed}"))),
        }
    }
}

pub(super) async fn run(args: AcceptArgs, out: Out) -> Outcome {
    let (file, home) = (Envelope::<ClusterFile>::open(&args.file)?, &args.home);
    if args.fingerprint.is_some() && !file.is_whole() {
        return Err(args
            .refuse("it is for a single account, and has no fingerprint")
            .hint("ask the founder for the file from `quorate setup finish --all-accounts`"));
    }
    let (own, scratch) = (
        own_name(home)?,
        tempfile::tempdir().map_err(Failure::failed)?,
    );
    let read = |it: &ClusterFile| {
        read_rules(&stage(scratch.path(), "rules", &it.rules)?).map_err(|it| args.refuse(it))
    };
    let offered = file
        .accounts
        .iter()
        .map(read)
        .collect::<Outcome<Vec<_>>>()?;
    let fingerprint = fingerprint(&file, offered.iter().map(|it| it.cluster_id()))?;
    let (mut all, unfit) = args.check_all(&file, offered, out).await?;
    let was_set_up = home.pinned().is_some();
    let new_ca = file
        .ca
        .as_deref()
        .filter(|it| !was_set_up || !home.trusts(it));
    let replaces_ca = was_set_up && new_ca.is_some();
    let has_old_rules = all.iter().any(|it| it.offered.epoch() < it.rules.epoch());
    if let Some(ca) = new_ca.filter(|_| replaces_ca) {
        args.check_is_later(ca, has_old_rules)?;
    }
    if let Some(found) = fingerprint {
        let adds = all
            .iter()
            .any(|it| it.is_new)
            .then_some("has a new account");
        args.compare(
            found,
            replaces_ca.then_some("replaces the cluster CA").or(adds),
            out,
        )?;
        let is_listed = |name| file.accounts.iter().any(|it| it.account == name);
        for it in home
            .each()
            .iter()
            .filter(|it| !is_listed(it.added.clone().map(|it| it.0)))
        {
            out.note(format!(
                "warning: the file lacks the account that you have joined in {}",
                it.dir.display()
            ));
        }
    }
    let stage_tls = |first| {
        let identity = Identity::node(&all[0].invitation.cluster, own.clone());
        let staged = tls::Staged::check(scratch.path(), home, (first, new_ca), &identity);
        staged.map_err(|why| {
            args.refuse(format!(
                "your node's TLS certificate or the revocation list is unusable: {why}"
            ))
        })
    };
    let first = file.accounts.iter().find(|part| part.account.is_none());
    let staged = first.map(stage_tls).transpose()?;

    let accepted = Vec::from_iter(all.iter().map(Account::accepted));
    // Whoever gives the fingerprint as a flag may be a script that happens to have a terminal.
    let asks = !was_set_up && fingerprint.is_some() && args.fingerprint.is_none() && can_ask(out);
    let plan = configure::prepare(args.wishes.clone(), home, &accepted, asks, out)?;
    if args.wishes.dry_run {
        out.json_pretty(&json!({ "changes": plan.json(), "written": false }));
        out.line("The rules have your keys and match your invitation. Nothing was written.");
        return Ok(());
    }

    let (mut renews, mut is_outdated) = (false, false);
    if let Some(staged) = staged {
        is_outdated = staged.is_outdated;
        renews = staged.renews;
        let ends = quorate_date::Style::Plain
            .format(staged.ends_ms)
            .unwrap_or_default();
        staged.install(home)?;
        out.line(format!(
            "Your node's TLS certificate expires at {ends} UTC."
        ));
    }
    let edition = edition(scratch.path(), &file).unwrap_or_default();
    if has_old_rules || is_outdated || all.iter().any(|it| it.has_later(&edition)) {
        out.note(format!("warning: {} is outdated. Where your rules, peers, TLS certificate or revocation list are newer, you keep them", args.file.display()));
    }
    let was_single = was_set_up && home.list("accounts.all").is_empty();
    for it in &mut all {
        it.install(is_outdated, &edition, out)
            .map_err(|why| why.on_account(it.name))?;
    }
    plan.apply(&accepted)?;
    if !unfit.is_empty() {
        let why = format!(
            "your TLS certificate was installed, but every new account was left out, and so were \
             these: {}",
            unfit.join("; ")
        );
        return Err(Failure::failed(why).hint(
            "tell all other trustees, and send no money to these accounts until you know the \
             reason. If you have lost an account's files, restore them",
        ));
    }
    let first_restarts = was_single && !home.list("accounts.all").is_empty();
    steps::print(
        out,
        &all,
        &steps::Changes {
            home,
            fingerprint,
            first_restarts,
            replaces_ca,
            renews,
            plan: &plan,
            was_set_up,
        },
    );
    // This comes last, so that the steps do not push it off the screen.
    for account in &all {
        notices::warn(out, account.rules.chain());
    }
    Ok(())
}

impl Account<'_> {
    /// Whether the account's peers are from a cluster file with a later [`edition`].
    fn has_later(&self, edition: &str) -> bool {
        let record = files::read_text(&self.home.file("peers.txt")).unwrap_or_default();
        record.lines().any(|it| is_later(it, edition))
    }

    /// `is_outdated` says that the trustee has already accepted a later cluster file.
    fn install(&mut self, is_outdated: bool, edition: &str, out: Out) -> Outcome {
        let (home, id) = (&self.home, self.rules.cluster_id());
        let file = home.file("cluster.rules");
        let (names, is_first_time) = (
            self.invitation.account.clone(),
            self.is_new || !file.exists(),
        );
        // This comes first, so that an added account can never start without its claims.
        if let Some(names) = names.as_ref().filter(|_| is_first_time) {
            account::register(home, names)?;
        }
        let kept = match read_rules(&file).ok().filter(|it| it.cluster_id() == id) {
            Some(earlier) => in_force::newer(earlier, self.offered.clone())?,
            None => self.offered.clone(),
        };
        files::write_atomically(&file, &kept.file().encode_to_vec())?;
        self.invitation.ca = files::read_text(&home.first().file("ca.crt"))?;
        self.invitation.write(&home.invitation())?;
        self.update_peers(is_outdated || self.has_later(edition), edition, out)?;
        if self.is_new {
            self.got_policy = self.write_policy(out)?;
            let pins = [
                text("consensus.cluster_id", id),
                path("consensus.rules_path", &file),
            ];
            config_file::set(&home.config(), &pins)?;
        }
        pin_in_contexts(home, id)?;
        if let Some(names) = &names {
            account::add_to_contexts(home, names, is_first_time)?;
        }
        let explained = Explained::load(Some(&home.config()), &[]).map_err(Failure::usage)?;
        let read_by_node = explained.files().into_iter().map(|(_, path)| path);
        home.hand_over(
            &explained.config.node.data_dir,
            read_by_node.chain([home.config()]),
        )?;
        let keys = open_keys(&explained.config, &self.rules).map_err(Failure::usage)?;
        self.wallet = keys.wallet.map(|it| it.id());
        Ok(())
    }

    /// Only a new account gets a starting policy, because a node that has lost its policy must sign
    /// nothing.
    fn files_to_start_with(&self) -> Option<PolicyFiles> {
        let files = self.home.policy_files()?;
        let is_wanted = self.name.is_some() || self.home.added.is_some() && !files.policy.exists();
        (self.is_new && is_wanted).then_some(files)
    }

    fn accepted(&self) -> Accepted {
        Accepted {
            name: self
                .name
                .map(str::to_owned)
                .or(self.home.setting("accounts.name")),
            home: self.home.clone(),
            rules: self.rules.clone(),
            is_new: self.is_new,
            gets_policy: self.files_to_start_with().is_some(),
        }
    }

    /// Returns whether the policy was written.
    fn write_policy(&self, out: Out) -> Outcome<bool> {
        let Some(PolicyFiles { policy, book }) = self.files_to_start_with() else {
            return Ok(false);
        };
        let written = write_starting_files(&policy, &book, &self.rules)?;
        for file in &written {
            out.line(format!("wrote {}", file.display()));
        }
        Ok(written.contains(&policy))
    }

    /// Follows the members and their addresses, but keeps what the operator has entered by hand. The
    /// file `peers.txt` tells the two apart, because it has the entries of the previous cluster file.
    fn update_peers(&self, is_outdated: bool, edition: &str, out: Out) -> Outcome {
        const KEY: &str = "network.bootstrap_peers";
        let name = |entry: &str| entry.split_once('@')?.0.parse::<NodeId>().ok();
        let (record, before) = (self.home.file("peers.txt"), self.home.list(KEY));
        let earlier = files::read_text(&record).unwrap_or_default();
        let was_sent = |entry: &str| earlier.lines().any(|it| it == entry);
        let mut now = before.clone();
        now.retain(|it| !self.is_new && name(it).is_none_or(|it| self.rules.is_member(&it)));
        let is_empty = now.is_empty();
        let is_old = is_outdated && !is_empty || self.offered.epoch() < self.rules.epoch();
        for new in self.peers.iter().filter(|_| is_empty || !is_old) {
            match now.iter_mut().find(|it| name(it) == name(new)) {
                None if was_sent(new) && !is_empty => {}
                None => now.push(new.clone()),
                Some(old) if old == new || was_sent(old) => old.clone_from(new),
                Some(old) => out.note(format!(
                    "warning: {KEY} in {} keeps {old}, but the cluster file has {new}",
                    self.home.config().display()
                )),
            }
        }
        if self.is_new || now != before {
            let setting: Setting = (KEY.into(), now.into());
            config_file::set(&self.home.config(), &[setting])?;
        }
        let lines = format!("{edition}\n{}", self.peers.join("\n"));
        match is_old {
            true => Ok(()),
            false => files::write_atomically(&record, lines.as_bytes()),
        }
    }
}

/// The other members' addresses, as `network.bootstrap_peers` takes them.
fn peers(cluster: &ClusterFile, rules: &Rules, own: &NodeId) -> Result<Vec<String>, String> {
    let others = rules
        .members()
        .map(|it| &it.node_id)
        .filter(|it| *it != own);
    let known = others.filter_map(|name| Some((name, cluster.nodes.get(name.as_str())?)));
    known
        .map(|(name, node)| match Address::new(&node.address) {
            Ok(address) => Ok(format!("{name}@{address}")),
            Err(why) => Err(format!("the address of {name}: {why}")),
        })
        .collect()
}

fn pin_in_contexts(home: &Home, cluster_id: ClusterId) -> Outcome {
    let path = Contexts::path()?;
    let mut all = Contexts::load(&path)?;
    for context in all
        .contexts
        .values_mut()
        .filter(|it| it.cacert == home.file("ca.crt"))
    {
        context.cluster_id = Some(cluster_id.to_string());
    }
    all.save(&path)
}

#[cfg(test)]
mod tests {
    use super::is_later;

    #[test]
    fn numbers_order_the_files_of_one_ca_and_dates_those_of_two() {
        let offered = ["# 4 3 a", "# 6 1 a", "# 5 1 b", "# 4 9 b"];
        let outdated = offered.map(|it| is_later("# 5 2 a", it));
        assert_eq!(outdated, [false, true, false, true]);
    }
}
