//! Lets a command cover all of a trustee's accounts.

use clap::Args;
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};

/// The flags of a command that asks one node, or the trustee's node of every account.
#[derive(Clone, Debug, Args)]
pub struct AccountsArgs {
    /// Cover all of the trustee's accounts, and fail if one of them cannot be reached
    #[arg(long, conflicts_with_all = ["account", "cluster_id"])]
    pub all_accounts: bool,

    /// The node to call.
    #[command(flatten)]
    pub remote: RemoteArgs,
}

impl AccountsArgs {
    /// The nodes to ask.
    ///
    /// # Errors
    /// As [`RemoteArgs::target`].
    pub fn targets(&self) -> Outcome<Vec<Target>> {
        match self.all_accounts {
            true => Ok(self.remote.trustee()?.each_account()),
            false => Ok(vec![self.remote.target()?]),
        }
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
            .targets()?
            .iter()
            .map(Client::connect)
            .collect::<Outcome<Vec<_>>>()?;
        let answers = futures_util::future::join_all(clients.iter().map(|it| ask(it))).await;
        let mut results = Results::new(self.all_accounts);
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
        let all = Vec::from_iter(self.failures.iter().map(Failure::message)).join("\n");
        self.failures
            .into_iter()
            .next()
            .map_or(Ok(()), |it| Err(it.reworded(all)))
    }
}
