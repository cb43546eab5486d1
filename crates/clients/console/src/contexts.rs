//! Stores the user's contexts. A context is a name for a node's address and the TLS certificates to
//! use for it. All contexts are in one TOML file, which is `~/.config/quorate/contexts.toml` unless
//! `QUORATE_CONFIG` names another.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_protocol::command;
use serde::{Deserialize, Serialize};

use crate::failure::{Exit, Failure, Outcome};
use crate::files::{self, write_atomically};

/// The address of one node, and the certificates that a client uses for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// host:port of the node; several with commas are tried one after the other.
    pub endpoint: String,
    /// The cluster CA, which certified the node.
    pub cacert: PathBuf,
    /// The client's certificate, by the trustee's own CA.
    pub cert: PathBuf,
    /// The client certificate's private key.
    pub key: PathBuf,
    /// An operator certificate from the trustee's own CA, which operator commands need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_cert: Option<PathBuf>,
    /// The operator certificate's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_key: Option<PathBuf>,
    /// The URL of a local cluster's Ethereum node. URLs of other endpoints contain API keys, and
    /// must not be stored here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rpc_url: Option<String>,
    /// The cluster id in hexadecimal. It groups contexts by cluster, and every call names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The name of the account at `endpoint`, if the trustee runs several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The trustee's other accounts, whose nodes take the same TLS certificates.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub accounts: BTreeMap<String, Account>,
    /// The name of the trustee's first account, once [`Context::on`] has chosen another.
    #[serde(skip)]
    pub first: Option<String>,
}

/// Where a context reaches another account of its trustee.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Account {
    /// See [`Context::endpoint`].
    pub endpoint: String,
    /// See [`Context::cluster_id`].
    pub cluster_id: Option<String>,
    /// See [`Context::rpc_url`].
    pub rpc_url: Option<String>,
}

/// The whole file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    /// The context that commands use by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// All of them by name.
    #[serde(default)]
    pub contexts: BTreeMap<String, Context>,
}

impl Context {
    /// The names of all accounts, with the trustee's first account first. A context with only one
    /// account may have no name for it.
    pub fn account_names(&self) -> Vec<String> {
        let mut all = Vec::from_iter(self.account.iter().chain(self.accounts.keys()).cloned());
        let first = self.first.as_ref().or(self.account.as_ref());
        all.sort_by_key(|it| (Some(it) != first, it.clone()));
        all
    }

    /// The name of the account, if the trustee runs several.
    pub(crate) fn account_among_several(&self) -> Option<&str> {
        if self.accounts.is_empty() {
            return None;
        }
        self.account.as_deref()
    }

    /// The name of the account, unless it is the trustee's first.
    pub fn added_account(&self) -> Option<&String> {
        self.account
            .as_ref()
            .filter(|it| self.first.as_ref().is_some_and(|first| first != *it))
    }

    /// The same context for another account.
    ///
    /// # Errors
    /// Fails if it has no such account. The advice lists the existing ones.
    pub fn on(&self, name: &str) -> Outcome<Self> {
        let (mut next, name) = (self.clone(), &*name.to_lowercase());
        match (self.account.clone(), next.accounts.remove(name)) {
            (Some(own), _) if own == name => {}
            (Some(own), Some(other)) => {
                next.first.get_or_insert(own.clone());
                next.accounts.insert(own, self.as_account());
                (next.endpoint, next.cluster_id, next.rpc_url) =
                    (other.endpoint, other.cluster_id, other.rpc_url);
                next.account = Some(name.to_owned());
            }
            (own, _) => {
                let hint = match own {
                    Some(_) => format!("its accounts are {}", self.account_names().join(", ")),
                    None => "it names no accounts, so leave out --account and QUORATE_ACCOUNT. \
                             docs/operate/accounts.md says how to add one"
                        .into(),
                };
                return Err(Failure::named(
                    "UNKNOWN_ACCOUNT",
                    format!("the context has no account named {name:?}"),
                )
                .hint(hint));
            }
        }
        Ok(next)
    }

    /// One context for each account, in the order of [`Self::account_names`].
    pub fn each_account(&self) -> Vec<Self> {
        match self.accounts.is_empty() {
            true => vec![self.clone()],
            false => self
                .account_names()
                .iter()
                .flat_map(|it| self.on(it))
                .collect(),
        }
    }

    /// What distinguishes this account from the trustee's other accounts.
    pub fn as_account(&self) -> Account {
        Account {
            endpoint: self.endpoint.clone(),
            cluster_id: self.cluster_id.clone(),
            rpc_url: self.rpc_url.clone(),
        }
    }

    /// Whether all endpoints are on this machine, as those of a local cluster are.
    fn is_local(&self) -> bool {
        let is_local = |endpoint: &str| {
            let host = endpoint.trim().rsplit_once(':').map(|(host, _)| host);
            let host = host.unwrap_or_default().trim_matches(['[', ']']);
            host == "localhost"
                || host
                    .parse::<std::net::IpAddr>()
                    .is_ok_and(|ip| ip.is_loopback())
        };
        self.endpoint.split(',').all(is_local)
    }
}

impl Contexts {
    /// Adds the contexts of a local cluster. The first becomes the current context, unless the
    /// current context points to another machine. Otherwise, a real vote could later go to the test
    /// cluster unnoticed.
    ///
    /// # Errors
    /// Fails if one of the names belongs to a context that points to another machine.
    pub fn take_in(&mut self, local: Vec<(String, Context)>) -> Outcome {
        let elsewhere = |name: &String| {
            let known = self.contexts.get(name);
            known.is_some_and(|known| !known.is_local())
        };
        if let Some((name, _)) = local.iter().find(|(name, _)| elsewhere(name)) {
            return Err(Failure::failed(format!(
                "the context {name:?} points to another machine, so it was not overwritten"
            ))
            .hint(
                "use a separate contexts file for this cluster: QUORATE_CONFIG=dev.toml quorate \
                 dev",
            ));
        }
        if !self.current.as_ref().is_some_and(elsewhere) {
            self.current = local.first().map(|(name, _)| name.clone());
        }
        self.contexts.extend(local);
        Ok(())
    }

    /// One wanted context for each node, in the order of their names, so that no node is called
    /// twice. The current context is preferred, and then the one with the most accounts.
    pub(crate) fn one_per_node(
        &self,
        is_wanted: impl Fn(&Context) -> bool,
    ) -> Vec<(&String, &Context)> {
        let mut all = Vec::from_iter(self.contexts.iter().filter(|it| is_wanted(it.1)));
        all.sort_by_key(|&(name, it)| {
            let is_other = self.current.as_ref() != Some(name);
            (it.endpoint.clone(), is_other, Reverse(it.accounts.len()))
        });
        all.dedup_by(|a, b| a.1.endpoint == b.1.endpoint);
        all.sort_by_key(|it| it.0);
        all
    }

    /// Where the file is.
    ///
    /// # Errors
    /// When neither QUORATE_CONFIG nor a home directory is known.
    pub fn path() -> Outcome<PathBuf> {
        if let Some(path) = env_path("QUORATE_CONFIG") {
            return Ok(path);
        }
        let base = env_path("XDG_CONFIG_HOME")
            .or_else(|| env_path("HOME").map(|home| home.join(".config")))
            .ok_or_else(|| {
                Failure::usage(
                    "cannot find the contexts file, because neither HOME nor XDG_CONFIG_HOME is \
                     set",
                )
                .hint("set QUORATE_CONFIG to the path of the contexts file")
            })?;
        Ok(base.join("quorate/contexts.toml"))
    }

    /// Reads the file; an absent one is empty.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is not valid.
    pub fn load(path: &Path) -> Outcome<Self> {
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = files::read_text(path)?;
        toml::from_str(&text).map_err(|e| {
            Failure::usage(format!(
                "{} is not a valid contexts file: {e}",
                path.display()
            ))
            .hint(
                "fix the file, or delete it and create the contexts again with `quorate \
                     config set-context NAME` or `quorate dev`",
            )
        })
    }

    /// Writes the file atomically.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save(&self, path: &Path) -> Outcome {
        let text = toml::to_string(self).map_err(Failure::failed)?;
        write_atomically(path, text.as_bytes())
    }

    /// A context by name.
    ///
    /// # Errors
    /// Fails if there is no such context. The advice lists the existing ones.
    pub fn named(&self, name: &str) -> Outcome<&Context> {
        if self
            .contexts
            .get(name)
            .is_some_and(|it| it.account.is_none() && !it.accounts.is_empty())
        {
            return Err(Failure::usage(format!(
                "the context {name:?} has several accounts, but no name for its first"
            ))
            .hint(format!(
                "run {}",
                command!("quorate config set-context {} --account NAME", name)
            )));
        }
        self.contexts.get(name).ok_or_else(|| {
            let known: Vec<_> = self.contexts.keys().map(String::as_str).collect();
            let hint = match known.as_slice() {
                [] => "start a local cluster with `quorate dev`, or give --endpoint, --cacert, \
                       --cert and --key"
                    .to_owned(),
                names => format!("use one of the existing contexts: {}", names.join(", ")),
            };
            Failure::new(Exit::Usage, format!("there is no context named {name:?}")).hint(hint)
        })
    }
}

fn env_path(name: &str) -> Option<PathBuf> {
    std::env::var_os(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context() -> Context {
        Context {
            endpoint: "localhost:9001".into(),
            cacert: "/x/ca.crt".into(),
            cert: "/x/client.crt".into(),
            key: "/x/client.key".into(),
            operator_cert: Some("/x/operator.crt".into()),
            operator_key: Some("/x/operator.key".into()),
            cluster_id: Some("00".repeat(32)),
            ..Context::default()
        }
    }

    #[test]
    fn the_file_survives_writing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deep/contexts.toml");
        assert_eq!(Contexts::load(&path).unwrap(), Contexts::default());
        let contexts = Contexts {
            current: Some("node1".into()),
            contexts: [("node1".to_owned(), context())].into(),
        };
        contexts.save(&path).unwrap();
        assert_eq!(Contexts::load(&path).unwrap(), contexts);
    }

    #[test]
    fn a_cluster_on_this_machine_takes_no_other_clusters_place() {
        let at = |endpoint: &str| Context {
            endpoint: endpoint.into(),
            ..context()
        };
        let here = |port: u16| vec![("node1".to_owned(), at(&format!("127.0.0.1:{port}")))];
        let mut contexts = Contexts::default();
        contexts.take_in(here(1)).unwrap();
        assert_eq!(contexts.current.as_deref(), Some("node1"));
        // Another one of this machine.
        for known in ["localhost:9", "[::1]:9", "127.0.0.1:9,127.0.0.1:10"] {
            contexts.contexts.insert("node1".into(), at(known));
            contexts.take_in(here(2)).unwrap();
            assert_eq!(contexts.contexts["node1"], at("127.0.0.1:2"));
        }
        // A current context that points to another machine stays current.
        let production = at("node1.example.org:9000");
        contexts.contexts.insert("prod".into(), production.clone());
        contexts.current = Some("prod".into());
        contexts.take_in(here(3)).unwrap();
        assert_eq!(contexts.current.as_deref(), Some("prod"));
        for elsewhere in ["node1.example.org:9000", "127.0.0.1:1,10.0.0.1:1", ""] {
            contexts.contexts.insert("node1".into(), at(elsewhere));
            let before = contexts.clone();
            let failure = contexts.take_in(here(4)).unwrap_err();
            assert!(failure.message().contains("not overwritten"), "{failure}");
            assert_eq!(contexts, before);
        }
    }

    #[test]
    fn a_broken_file_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contexts.toml");
        std::fs::write(&path, "currant = \"node1\"\n").unwrap();
        let failure = Contexts::load(&path).unwrap_err();
        assert_eq!(failure.exit(), Exit::Usage);
        assert!(failure.message().contains("contexts.toml"), "{failure}");
    }

    #[test]
    fn an_unknown_name_lists_the_known_ones() {
        let contexts = Contexts {
            current: None,
            contexts: [("node1".to_owned(), context())].into(),
        };
        let failure = contexts.named("node9").unwrap_err();
        assert!(failure.advice().unwrap().contains("node1"));
    }
}
