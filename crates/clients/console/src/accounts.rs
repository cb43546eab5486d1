//! Lets a command cover all of a trustee's accounts.

mod reading;
mod stopping;

use clap::Args;
use quorate_client::missed_accounts;
use serde_json::{Value, json};

pub use self::reading::{
    in_sections, own_dir, own_file, proof_file, read_each, read_each_as_operator,
};
pub use self::stopping::{Reach, stop_on_each};
use crate::client::{Client, open};
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};

/// The flags of a command that asks one node, or the trustee's node of every account.
#[derive(Clone, Debug, Args)]
pub struct AccountsArgs {
    /// Cover all of the trustee's accounts, even if QUORATE_ACCOUNT names one
    #[arg(long, conflicts_with_all = ["account", "cluster_id"])]
    pub all_accounts: bool,

    /// The node to call.
    #[command(flatten)]
    pub remote: RemoteArgs,
}

impl From<RemoteArgs> for AccountsArgs {
    fn from(remote: RemoteArgs) -> Self {
        Self {
            all_accounts: false,
            remote,
        }
    }
}

impl AccountsArgs {
    /// Whether --all-accounts is given, or the trustee has several accounts and none is named.
    pub fn covers_all(&self) -> bool {
        let trustees = self.remote.named().unwrap_or_default();
        self.all_accounts || !self.remote.accounts_to_cover(&trustees).is_empty()
    }

    /// The nodes to ask. Warns if they should cover all accounts, and the context lacks some.
    ///
    /// # Errors
    /// As [`RemoteArgs::target`].
    pub async fn targets(&self, out: Out) -> Outcome<Vec<Target>> {
        if !self.covers_all() {
            return Ok(vec![self.remote.target()?]);
        }
        let trustee = self.remote.trustee()?;
        warn_of_missed(&trustee, out).await;
        Ok(trustee.each_account())
    }

    /// Asks the nodes concurrently. `show` prints an answer, and returns its JSON.
    ///
    /// # Errors
    /// When a node fails. The answers of the other accounts are still printed.
    pub async fn show<A>(
        &self,
        out: Out,
        ask: impl AsyncFn(&Client) -> Outcome<A>,
        show: impl Fn(&Client, A) -> Value,
    ) -> Outcome {
        let clients = self
            .targets(out)
            .await?
            .iter()
            .map(Client::connect)
            .collect::<Outcome<Vec<_>>>()?;
        let answers = futures_util::future::join_all(clients.iter().map(|it| ask(it))).await;
        let mut results = Results::new(self.covers_all());
        for (client, answer) in clients.iter().zip(answers) {
            let shown = async {
                let answer = answer?;
                client.announce(out).await?;
                Ok(show(client, answer))
            };
            results.add(client.account(), shown.await);
        }
        results.end(out)
    }
}

/// Names the accounts that a trustee's nodes know and its context lacks, if any node answers.
pub async fn missed_by(trustee: &Target) -> Option<Vec<String>> {
    let mut clients = Vec::new();
    for context in trustee.context.each_account() {
        clients.push(open(&context, trustee.timeout).ok()?);
    }
    missed_accounts(clients).await
}

/// Warns if a command for all accounts leaves some out. The command itself reports silent nodes.
pub async fn warn_of_missed(trustee: &Target, out: Out) {
    let names = missed_by(trustee).await.unwrap_or_default().join(", ");
    if !names.is_empty() {
        out.note(format!(
            "warning: this leaves out accounts, because {} does not reach {names}. \
             docs/operate/accounts.md says how to add them to a context",
            trustee.name
        ));
    }
}

/// Collects a command's result on each account.
pub struct Results {
    is_list: bool,
    json: Vec<Value>,
    failures: Vec<Failure>,
}

impl Results {
    /// Unless `is_list` is set, there is one account, and its JSON is printed as it is.
    pub fn new(is_list: bool) -> Self {
        Self {
            is_list,
            json: Vec::new(),
            failures: Vec::new(),
        }
    }

    /// Adds an account's JSON object, or its failure.
    pub fn add(&mut self, account: Option<&str>, result: Outcome<Value>) {
        let json = match result {
            Ok(json) => Some(json),
            Err(failure) => {
                let json = self.is_list.then(|| json!({ "error": failure.to_json() }));
                self.fail(account, failure);
                json
            }
        };
        self.json.extend(json.map(|mut it| {
            if self.is_list {
                it["account"] = account.into();
            }
            it
        }));
    }

    /// Makes the command fail although the account has a result.
    pub fn fail(&mut self, account: Option<&str>, failure: Failure) {
        self.failures.push(failure.on_account(account));
    }

    /// Prints the JSON.
    ///
    /// # Errors
    /// The first failure, with the messages of all failures.
    pub fn end(self, out: Out) -> Outcome {
        match self.is_list {
            true => out.json_pretty(&json!({ "accounts": self.json })),
            false => self.json.iter().for_each(|it| out.json_pretty(it)),
        }
        self.outcome()
    }

    /// Ends a command that has already printed its JSON as a stream.
    ///
    /// # Errors
    /// As [`Self::end`].
    pub fn outcome(self) -> Outcome {
        let all = Vec::from_iter(self.failures.iter().map(Failure::message)).join("\n");
        self.failures
            .into_iter()
            .next()
            .map_or(Ok(()), |it| Err(it.reworded(all)))
    }
}
