//! Selects the node that a command talks to. The node is given by flags like those of etcdctl, by
//! `QUORATE_*` environment variables, or by a named context.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Command};
use quorate_protocol::ClusterId;

use crate::configs;
use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, Outcome};
use crate::files::absolute;
use crate::reasons;

/// The flags of every command that talks to a node.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Which node")]
pub struct RemoteArgs {
    /// The node to use, by the name of its context. For commands that accept several nodes, repeat
    /// the option or separate the names with commas. Overrides --endpoint
    #[arg(long = "node", short = 'n', value_name = "NAME", value_delimiter = ',')]
    pub nodes: Vec<String>,

    /// The node to use, by its address. Several addresses, separated by commas, are tried in order.
    /// Needs --cacert, --cert and --key, or a --context that has them
    #[arg(long, value_name = "HOST:PORT", env = "QUORATE_ENDPOINT")]
    pub endpoint: Option<String>,

    /// The context that supplies the address and the files that other options do not give
    #[arg(long, value_name = "NAME", env = "QUORATE_CONTEXT")]
    pub context: Option<String>,

    /// The account to use, if the trustee runs several. Without it, a command that only reads
    /// covers all accounts [env: QUORATE_ACCOUNT]
    #[arg(long, value_name = "NAME")]
    pub account: Option<String>,

    /// The cluster that the node must serve [default: the context's, or QUORATE_CLUSTER_ID with
    /// --endpoint]
    #[arg(long, value_name = "HEX")]
    pub cluster_id: Option<ClusterId>,

    /// The certificate of the cluster CA, which issued the node's TLS certificate
    #[arg(long, value_name = "FILE", env = "QUORATE_CACERT")]
    pub cacert: Option<PathBuf>,

    /// The client certificate, issued by the CA of the node's own trustee
    #[arg(long, value_name = "FILE", env = "QUORATE_CERT")]
    pub cert: Option<PathBuf>,

    /// The private key of the client certificate
    #[arg(long, value_name = "FILE", env = "QUORATE_KEY")]
    pub key: Option<PathBuf>,

    /// Seconds to wait for an answer
    #[arg(long, value_name = "SECS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub timeout: u64,

    /// The configuration of one of several accounts, once [`RemoteArgs::pair`] has seen it.
    #[arg(skip)]
    pub paired: Option<PathBuf>,
}

/// Moves the options that select a node to after the subcommand, where clap expects them. Users
/// also write them before the subcommand, as they do with similar tools.
pub fn node_options_last(args: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let known = RemoteArgs::augment_args(Command::new(""));
    let written: Vec<_> = args.into_iter().collect();
    let mut args = written.iter().cloned().peekable();
    // The name of the program comes first.
    let mut line: Vec<_> = args.next().into_iter().collect();
    let mut early = Vec::new();
    while let Some(arg) = args.next_if(|arg| arg.as_encoded_bytes().starts_with(b"-")) {
        match node_option(&known, &arg) {
            None => line.push(arg),
            Some(has_value) => {
                early.push(arg);
                if !has_value {
                    early.extend(args.next());
                }
            }
        }
    }
    if args.peek().is_none() {
        // No command follows: clap says so, about the line as it was written.
        return written;
    }
    line.extend(args);
    // Behind a bare `--` nothing is an option.
    let end = line.iter().position(|arg| arg == "--");
    let end = end.unwrap_or(line.len());
    line.splice(end..end, early);
    line
}

/// Whether an argument is an option of [`RemoteArgs`], and if so, whether its value is
/// in it already, as in `--node=node2` and `-nnode2`.
fn node_option(known: &Command, arg: &OsStr) -> Option<bool> {
    let arg = arg.to_str()?;
    known.get_arguments().find_map(|option| {
        let long = option.get_long().map(|long| format!("--{long}"));
        let short = option.get_short().map(|short| format!("-{short}"));
        if let Some(rest) = long.and_then(|long| arg.strip_prefix(&long)) {
            return (rest.is_empty() || rest.starts_with('=')).then_some(!rest.is_empty());
        }
        let rest = short.and_then(|short| arg.strip_prefix(&short))?;
        Some(!rest.is_empty())
    })
}

/// A node to talk to.
#[derive(Clone, Debug)]
pub struct Target {
    /// The context's name, or the endpoint. It includes the account if one of several is chosen.
    pub name: String,
    /// The name without the account, once an account is chosen.
    pub trustee_name: Option<String>,
    /// The node's address and the certificates to use.
    pub context: Context,
    /// How long to wait for an answer.
    pub timeout: Duration,
}

impl Target {
    /// The name of the node's account, if the trustee runs several.
    pub fn account(&self) -> Option<&str> {
        self.context.account_among_several()
    }

    /// The same trustee's node of another account.
    ///
    /// # Errors
    /// Fails if the context has no such account.
    pub fn on(&self, account: &str) -> Outcome<Self> {
        Ok(self.with(self.context.on(account)?))
    }

    /// The trustee's node of each account.
    pub fn each_account(&self) -> Vec<Self> {
        self.context
            .each_account()
            .into_iter()
            .map(|it| self.with(it))
            .collect()
    }

    fn with(&self, context: Context) -> Self {
        let trustee_name = self.trustee_name.as_ref().unwrap_or(&self.name);
        let name = match context.account_among_several() {
            Some(account) => format!("{trustee_name} ({account})"),
            None => trustee_name.clone(),
        };
        Self {
            name,
            trustee_name: Some(trustee_name.clone()),
            context,
            timeout: self.timeout,
        }
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|it| !it.is_empty())
}

impl RemoteArgs {
    /// Makes a given `--config` and the calls agree. With `--account`, `config` becomes that
    /// account's file. Without it, the calls go to the file's account, whatever QUORATE_ACCOUNT says.
    ///
    /// # Errors
    /// As [`configs::select`].
    pub fn pair(&mut self, config: &mut Option<PathBuf>) -> Outcome {
        if let Some(path) = config
            .as_mut()
            .filter(|it| configs::account_of(it).is_some())
        {
            *path = configs::select(Some(path), self.account.as_deref())?;
            self.paired = Some(path.clone());
        }
        Ok(())
    }

    /// The nodes that the flags, the environment or the current context name.
    ///
    /// # Errors
    /// When they name none, or when there are several accounts and none is named.
    pub fn targets(&self) -> Outcome<Vec<Target>> {
        self.named()?
            .into_iter()
            .map(|it| self.choose(it))
            .collect()
    }

    /// Turns a trustee into its node of the account that the flag or the environment names.
    ///
    /// # Errors
    /// When there are several accounts and none is named, because a guess could pay on the wrong chain.
    pub fn choose(&self, trustee: Target) -> Outcome<Target> {
        let paired = |key| configs::setting(self.paired.as_ref()?, key);
        let name = match paired("accounts.name") {
            // The cluster id below keeps a context without names from reaching another account.
            Some(name) => trustee.context.account.is_some().then_some(name),
            None => self.account.clone().or_else(|| variable("QUORATE_ACCOUNT")),
        };
        let mut target = match name {
            Some(name) => trustee.on(&name)?,
            None if trustee.context.accounts.is_empty() => trustee,
            None => {
                let (name, all) = (&trustee.name, trustee.context.account_names().join(", "));
                return Err(Failure::named(
                    reasons::ACCOUNT_REQUIRED,
                    format!("{name} has several accounts: {all}"),
                )
                .hint("name one with --account or QUORATE_ACCOUNT"));
            }
        };
        target.context.cluster_id = self
            .cluster_id
            .map(|it| it.to_string())
            .or_else(|| paired("consensus.cluster_id"))
            .or(target.context.cluster_id);
        Ok(target)
    }

    /// The nodes of all accounts of these trustees, unless --account names one. QUORATE_ACCOUNT does
    /// not count, so that a forgotten variable cannot leave an account out.
    ///
    /// # Errors
    /// When --account names no account.
    pub fn on_every_account(&self, trustees: Vec<Target>) -> Outcome<Vec<Target>> {
        match self.names_an_account() {
            true => trustees.into_iter().map(|it| self.choose(it)).collect(),
            false => Ok(trustees.iter().flat_map(Target::each_account).collect()),
        }
    }

    /// The trustees that the flags, the environment or the current context name, before an account
    /// is chosen.
    ///
    /// # Errors
    /// When they name none.
    pub fn named(&self) -> Outcome<Vec<Target>> {
        // The endpoint often comes from the environment as a default, so --node overrides it.
        if let Some(endpoint) = self.endpoint.as_ref().filter(|_| self.nodes.is_empty()) {
            let context = self.by_flags(endpoint)?;
            return Ok(vec![self.target_at(endpoint.clone(), context)]);
        }
        let contexts = Contexts::load(&Contexts::path()?)?;
        let mut names = self.nodes.clone();
        if names.is_empty() {
            names.extend(self.context.clone().or_else(|| contexts.current.clone()));
        }
        if names.is_empty() {
            return Err(Failure::usage("no node was named and there is no current context").hint(
                "start a local cluster with `quorate dev`, choose a context with `quorate config \
                 use-context NAME`, or give --endpoint, --cacert, --cert and --key",
            ));
        }
        // Policies tell people apart by their certificates, so --cert replaces the context's one.
        // The environment's certificate belongs to the environment's endpoint, and does not.
        let default = std::env::var_os("QUORATE_CERT").map(PathBuf::from);
        let has_own_cert = self.cert.is_some() && self.cert != default;
        let target = |name: String| {
            let known = contexts.named(&name)?;
            let context = match has_own_cert {
                true => self.with_flags(&known.endpoint, Some(known))?,
                false => known.clone(),
            };
            Ok(self.target_at(name, context))
        };
        names.into_iter().map(target).collect()
    }

    fn target_at(&self, name: String, context: Context) -> Target {
        Target {
            name,
            trustee_name: None,
            context,
            timeout: Duration::from_secs(self.timeout),
        }
    }

    /// The nodes that are named; else all whose contexts are of the current one's cluster.
    ///
    /// # Errors
    /// When there is none.
    pub fn cluster(&self) -> Outcome<Vec<Target>> {
        if !self.nodes.is_empty() || self.endpoint.is_some() {
            return self.targets();
        }
        let own = self.trustee()?.context;
        let contexts = self.contexts()?;
        let all = contexts.one_per_node(|it| it.cluster_id == own.cluster_id);
        all.into_iter()
            .map(|(name, it)| self.choose(self.target_at(name.clone(), it.clone())))
            .collect()
    }

    /// The user's contexts, in which --context replaces the current one.
    pub(crate) fn contexts(&self) -> Outcome<Contexts> {
        let mut contexts = Contexts::load(&Contexts::path()?)?;
        if let Some(name) = &self.context {
            contexts.named(name)?;
            contexts.current = Some(name.clone());
        }
        Ok(contexts)
    }

    /// The accounts that a command which only reads covers. The list is empty if an account is
    /// named in any way, or if these trustees have only one.
    pub(crate) fn accounts_to_cover(&self, trustees: &[Target]) -> Vec<String> {
        let mut names = Vec::new();
        if self.names_an_account() || self.paired.is_some() || variable("QUORATE_ACCOUNT").is_some()
        {
            return names;
        }
        let with_several = trustees
            .iter()
            .filter(|trustee| trustee.account().is_some());
        for name in with_several.flat_map(|trustee| trustee.context.account_names()) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Whether a flag limits the command to one account.
    pub fn names_an_account(&self) -> bool {
        self.account.is_some() || self.cluster_id.is_some()
    }

    /// The one node that a command with a single answer asks.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn target(&self) -> Outcome<Target> {
        self.choose(self.trustee()?)
    }

    /// The same before an account is chosen.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn trustee(&self) -> Outcome<Target> {
        let mut targets = self.named()?;
        match (targets.pop(), targets.is_empty()) {
            (Some(target), true) => Ok(target),
            _ => Err(Failure::usage(
                "this command asks only one node, so give --node only once",
            )),
        }
    }

    fn by_flags(&self, endpoint: &str) -> Outcome<Context> {
        let context = match &self.context {
            None => None,
            Some(name) => {
                let known = Contexts::load(&Contexts::path()?)?.named(name)?.clone();
                // An address is that of one account.
                Some(self.choose(self.target_at(name.clone(), known))?.context)
            }
        };
        let mut context = self.with_flags(endpoint, context.as_ref())?;
        context.cluster_id = context
            .cluster_id
            .or_else(|| variable("QUORATE_CLUSTER_ID"));
        Ok(context)
    }

    fn with_flags(&self, endpoint: &str, known: Option<&Context>) -> Outcome<Context> {
        let file = |flag: &str, given: &Option<PathBuf>, known: Option<&PathBuf>| {
            let given = given.as_deref().map(absolute);
            given.or_else(|| known.cloned()).ok_or_else(|| {
                Failure::usage(format!("--endpoint also needs --{flag}")).hint(format!(
                    "give --{flag} FILE, set QUORATE_{}, or name a --context that has it",
                    flag.to_uppercase()
                ))
            })
        };
        let cert = file("cert", &self.cert, known.map(|c| &c.cert))?;
        let key = file("key", &self.key, known.map(|c| &c.key))?;
        // A certificate from --cert is also tried as an operator's, and the node checks its role.
        let (operator_cert, operator_key) = match (&self.cert, known) {
            (None, Some(known)) => (known.operator_cert.clone(), known.operator_key.clone()),
            _ => (Some(cert.clone()), Some(key.clone())),
        };
        Ok(Context {
            endpoint: endpoint.to_owned(),
            cacert: file("cacert", &self.cacert, known.map(|c| &c.cacert))?,
            cert,
            key,
            operator_cert,
            operator_key,
            ..known.cloned().unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn moved(line: &str, expected: &str) {
        let line = node_options_last(line.split(' ').map(OsString::from));
        let line: Vec<_> = line.iter().map(|arg| arg.to_string_lossy()).collect();
        assert_eq!(line.join(" "), expected);
    }

    #[test]
    fn options_before_the_command_are_moved_behind_it() {
        moved("q --node b vote t --value 1", "q vote t --value 1 --node b");
        moved("q --json -n b list", "q --json list -n b");
        moved("q --node=b -nc list", "q list --node=b -nc");
        moved(
            "q --endpoint h:1 --cert c --key k --cacert a --timeout 3 rules show",
            "q rules show --endpoint h:1 --cert c --key k --cacert a --timeout 3",
        );
        moved("q --node b status -- t", "q status --node b -- t");
    }

    #[test]
    fn everything_else_stays_as_it_was_written() {
        for line in [
            "q",
            "q list --node b",
            "q --json list",
            "q --nodes 3 dev",
            "q --unknown --node",
            "q --node b",
        ] {
            moved(line, line);
        }
    }
}
