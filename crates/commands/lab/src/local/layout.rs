//! The paths of a local cluster's files.

use std::path::{Path, PathBuf};

use quorate_node::config::AccountsSection;
use quorate_protocol::NodeId;
use quorate_tls::pki::{NodeFiles, PersonFiles};

/// The name under which `dev` certifies the client of each node.
const CLIENT: &str = "client";

/// The same for the operator.
const OPERATOR: &str = "operator";

/// The directory of a local cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    root: PathBuf,
    /// The name of an added account, and the directory of the first.
    added: Option<(String, PathBuf)>,
}

impl Layout {
    /// A cluster in this directory.
    pub(crate) fn new(root: PathBuf) -> Self {
        Self { root, added: None }
    }

    /// An account that is added to this cluster. It shares the CA and the TLS certificates.
    pub(crate) fn added(&self, name: &str) -> Self {
        Self {
            root: AccountsSection::dir_of(&self.root, name),
            added: Some((name.to_owned(), self.root.clone())),
        }
    }

    /// The name of the account, unless it is the first.
    pub(crate) fn added_name(&self) -> Option<&str> {
        self.added.as_ref().map(|it| &*it.0)
    }

    /// The directory of the first account, which `--data-dir` names.
    pub(crate) fn first(&self) -> &Path {
        self.added.as_ref().map_or(&self.root, |it| &it.1)
    }

    /// Where the nodes of one trustee claim ids.
    pub(crate) fn claims_dir(&self, node_id: &NodeId) -> PathBuf {
        self.first().join(node_id.as_str()).join("accounts")
    }

    /// The directory.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The genesis document. It is written last, so its presence means that the cluster is
    /// complete.
    pub(crate) fn genesis(&self) -> PathBuf {
        self.root.join("genesis.rules")
    }

    /// Locked by the process that runs the cluster.
    pub(crate) fn lock(&self) -> PathBuf {
        self.root.join("lock")
    }

    /// What a cluster with reproducible keys was made from.
    pub(crate) fn seed(&self) -> PathBuf {
        self.root.join("seed")
    }

    /// The control socket of a running `quorate dev`.
    pub(crate) fn control(&self) -> PathBuf {
        self.root.join("control.sock")
    }

    /// The cluster CA.
    pub(crate) fn ca_dir(&self) -> PathBuf {
        self.first().join("ca")
    }

    /// Log, audit store and ledger, which all nodes of the machine share.
    pub(crate) fn shared(&self) -> PathBuf {
        self.root.join("shared")
    }

    /// The audit store, where nodes with an embedded store keep it.
    pub(crate) fn audit(&self) -> PathBuf {
        self.shared().join("audit.db")
    }

    /// The embedded ledger.
    pub(crate) fn ledger(&self) -> PathBuf {
        self.shared().join("ledger.db")
    }

    /// The sample spreadsheet of a cluster with payments.
    pub(crate) fn invoices(&self) -> PathBuf {
        self.shared().join("invoices.csv")
    }

    /// The key that writes to the ledger.
    pub(crate) fn chain_key(&self) -> PathBuf {
        self.root.join("chain.key")
    }

    /// What belongs to one trustee.
    pub(crate) fn node(&self, node_id: &NodeId) -> NodeLayout {
        let first = self.first().join(node_id.as_str());
        let dir = self
            .added_name()
            .map_or(first.clone(), |it| AccountsSection::dir_of(&first, it));
        let NodeFiles {
            vote_key,
            node_key,
            member,
            ..
        } = NodeFiles::in_dir(&dir, node_id);
        NodeLayout {
            files: NodeFiles {
                vote_key,
                node_key,
                member,
                ..NodeFiles::in_dir(&first, node_id)
            },
            client: PersonFiles::in_dir(&first, CLIENT),
            operator: PersonFiles::in_dir(&first, OPERATOR),
            dir,
        }
    }
}

/// The files of one trustee of a local cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeLayout {
    /// Its directory.
    pub(crate) dir: PathBuf,
    /// Keys and certificates.
    pub(crate) files: NodeFiles,
    /// Key and certificate of its client.
    pub(crate) client: PersonFiles,
    /// Key and certificate of its operator.
    pub(crate) operator: PersonFiles,
}

impl NodeLayout {
    /// The client's name in its certificate.
    pub(crate) const CLIENT: &str = CLIENT;

    /// The operator's name in its certificate.
    pub(crate) const OPERATOR: &str = OPERATOR;

    /// The node's configuration.
    pub(crate) fn config(&self) -> PathBuf {
        self.dir.join("config.toml")
    }

    /// The node's journal.
    pub(crate) fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// The key that approves payments.
    pub(crate) fn chain_key(&self) -> PathBuf {
        self.dir.join("chain.key")
    }

    /// On Ethereum and Solana: the key of the wallet that pays for gas.
    pub(crate) fn wallet_key(&self) -> PathBuf {
        self.dir.join("wallet.key")
    }

    /// The log of a node that is a process of its own.
    pub(crate) fn log(&self) -> PathBuf {
        self.dir.join("node.log")
    }
}

/// The trustees of a local cluster: node1, node2 and so on, padded so that they sort.
pub(crate) fn node_ids(count: usize) -> Vec<NodeId> {
    let width = count.to_string().len();
    (1..=count)
        .filter_map(|number| NodeId::new(&format!("node{number:0width$}")).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_sort_by_number() {
        let names: Vec<_> = node_ids(12).iter().map(ToString::to_string).collect();
        assert_eq!(names[0], "node01");
        assert_eq!(names[11], "node12");
        assert!(names.is_sorted());
        assert_eq!(node_ids(5)[4].as_str(), "node5");
    }
}
