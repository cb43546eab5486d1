//! The directory of a local PBFT network. The first node to start creates the keys, TLS
//! certificates and rules for all nodes.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use quorate_chains::genesis::{GenesisParams, init_rules, read_genesis};
use quorate_crypto::{SigningKey, file, make_member_record};
use quorate_grpc::v1::note_service_client::NoteServiceClient;
use quorate_protocol::wire::{GetReplicaRequest, GetReplicaResponse, SignatureScheme};
use quorate_protocol::{NodeId, Rules, command};
use quorate_tls::pki::{self, InitCa, NodeFiles, Request, SignRequest, Validity};
use quorate_tls::{DialOptions, ExpectedPeer, TlsMaterial, TlsPaths, connect};
use tonic::transport::Channel;

use crate::failure::{Failure, Outcome};

const CLUSTER: &str = "pbft";
const RULES: &str = "genesis.rules";

/// Which network.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct HomeArgs {
    /// Number of nodes, up to 10 [default: 4]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=10))]
    pub(super) nodes: Option<u8>,

    /// Seed from which the signing keys are derived, as 64 hexadecimal digits [default: zeros]
    #[arg(short, long, value_name = "HEX", value_parser = parse_seed)]
    pub(super) seed: Option<[u8; 32]>,

    /// Sign with Ed25519 and ML-DSA-87 together
    #[arg(long)]
    pub(super) hybrid: bool,

    /// Keep the network's files in DIR/quorate-pbft [default: ~/.cache]
    #[arg(long, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,
}

fn parse_seed(text: &str) -> Result<[u8; 32], &'static str> {
    let bytes = hex::decode(text)
        .ok()
        .and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or("must be 64 hexadecimal digits: `quorate pbft keygen` makes one")
}

fn derive(seed: &[u8; 32], index: usize, what: &str) -> [u8; 32] {
    blake3::keyed_hash(seed, format!("{what} {index}").as_bytes()).into()
}

pub(super) fn key(seed: &[u8; 32], index: usize, role: &str) -> SigningKey {
    SigningKey::from_seed(derive(seed, index, role))
}

#[derive(Clone)]
pub(super) struct Home {
    pub(super) dir: PathBuf,
    /// The value of `--dir`, without which an advised command would act on another network.
    pub(super) dir_flag: Option<PathBuf>,
    pub(super) rules: Arc<Rules>,
    pub(super) ids: Vec<NodeId>,
}

impl HomeArgs {
    fn path(&self) -> Outcome<PathBuf> {
        let dir = self
            .dir
            .clone()
            .or_else(|| Some(std::env::home_dir()?.join(".cache")));
        Ok(dir
            .ok_or_else(|| {
                Failure::usage("cannot find your home directory; choose a directory with --dir")
            })?
            .join("quorate-pbft"))
    }

    /// Opens the existing network.
    pub(super) fn open(&self) -> Outcome<Home> {
        let dir = self.path()?;
        let rules = read_genesis(&dir.join(RULES));
        let rules = rules.map_err(|error| {
            Failure::failed(format!("cannot find a PBFT network: {error}"))
                .hint(command!("quorate pbft network --dir {}", self.dir).line())
        })?;
        let fits = rules.members().next().is_some_and(|first| {
            self.nodes
                .is_none_or(|nodes| usize::from(nodes) == rules.total())
                && self.seed.is_none_or(|seed| {
                    first
                        .node_key
                        .bytes
                        .starts_with(&key(&seed, 0, "node").public_key().bytes)
                })
                && !(self.hybrid && first.node_key.scheme == SignatureScheme::Ed25519)
        });
        if !fits {
            let why = format!(
                "{} holds a network of {} nodes that was created with different values \
                 of --nodes, --seed or --hybrid",
                dir.display(),
                rules.total()
            );
            return Err(Failure::usage(why).hint(format!(
                "use another --dir, or delete the network with {}",
                command!("quorate pbft network wipe --dir {}", self.dir)
            )));
        }
        let ids = rules.members().map(|it| it.node_id.clone()).collect();
        Ok(Home {
            dir,
            dir_flag: self.dir.clone(),
            rules: rules.into(),
            ids,
        })
    }

    /// Opens the network, and creates it first if it does not exist.
    pub(super) fn make(&self) -> Outcome<Home> {
        let dir = self.path()?;
        let made = || -> anyhow::Result<()> {
            file::create_private_dir(&dir)?;
            let turn = File::open(&dir)?;
            turn.lock()?;
            if !dir.join(RULES).exists() {
                // What an interrupted first start has left.
                let _ = fs::remove_dir_all(dir.join("keys"));
                let members = self.enrol(dir.join("keys"))?;
                init_rules(
                    &GenesisParams::new(CLUSTER, members.len() as u32),
                    &members,
                    &dir.join(RULES),
                )?;
            }
            Ok(())
        };
        made().map_err(Failure::failed)?;
        self.open()
    }

    fn enrol(&self, dir: PathBuf) -> anyhow::Result<Vec<PathBuf>> {
        let (seed, validity) = (self.seed.unwrap_or_default(), Validity::authority());
        pki::init_cluster_ca(&InitCa {
            dir: dir.clone(),
            cluster_name: CLUSTER.to_owned(),
            validity,
        })?;
        let enrol = |index| {
            let make = |role| match self.hybrid {
                true => key(&seed, index, role).hybrid_from_seed(&derive(
                    &seed,
                    index,
                    &format!("ml-dsa {role}"),
                )),
                false => Ok(key(&seed, index, role)),
            };
            let (node_id, vote, node) = (
                NodeId::new(&format!("node{index}"))?,
                make("vote")?,
                make("node")?,
            );
            let request = Request {
                dir: dir.clone(),
                cluster_name: CLUSTER.to_owned(),
                node_id: node_id.clone(),
                sans: Vec::new(),
                authority_validity: validity,
            };
            pki::request_with(
                &request,
                &vote,
                &node,
                &make_member_record(CLUSTER, &node_id, &vote, &node, None)?,
            )?;
            let NodeFiles {
                csr, cert, member, ..
            } = NodeFiles::in_dir(&dir, &node_id);
            pki::sign_request(&SignRequest {
                ca_dir: dir.clone(),
                csr,
                node_id,
                sans: Vec::new(),
                out: cert,
                validity,
            })?;
            Ok(member)
        };
        (0..self.nodes.map_or(4, usize::from)).map(enrol).collect()
    }
}

impl Home {
    pub(super) fn id(&self, index: usize) -> Outcome<&NodeId> {
        self.ids.get(index).ok_or_else(|| {
            Failure::usage(format!(
                "there is no node {index}; the nodes are numbered 0 to {}",
                self.ids.len() - 1
            ))
        })
    }

    /// A node's `log`, `addr` or `data`.
    pub(super) fn path(&self, id: &NodeId, what: &str) -> PathBuf {
        self.dir.join(format!("{id}.{what}"))
    }

    pub(super) fn files(&self, id: &NodeId) -> NodeFiles {
        NodeFiles::in_dir(&self.dir.join("keys"), id)
    }

    pub(super) fn tls(&self, id: &NodeId) -> Outcome<Arc<TlsMaterial>> {
        let (files, ca_cert) = (self.files(id), pki::cluster_ca_cert(&self.dir.join("keys")));
        let paths = TlsPaths {
            ca_cert,
            clients_ca: None,
            node_cert: files.cert,
            node_key: files.key,
            crl: None,
        };
        TlsMaterial::load(paths).map_err(Failure::failed)
    }

    /// The address of a running node. A node holds the lock on its address file while it runs.
    pub(super) fn address(&self, id: &NodeId) -> Option<String> {
        let file = File::open(self.path(id, "addr")).ok()?;
        file.try_lock_shared()
            .err()
            .and_then(|_| std::io::read_to_string(file).ok())
    }

    pub(super) fn client(&self, id: &NodeId) -> Outcome<NoteServiceClient<Channel>> {
        let address = self.address(id).ok_or_else(|| {
            Failure::failed(format!("{id} is not running"))
                .hint(command!("quorate pbft network --dir {}", self.dir_flag).line())
        })?;
        let channel = connect(
            &self.tls(id)?.client(),
            &address,
            ExpectedPeer::node(id.clone()),
            DialOptions::default(),
        );
        channel.map(NoteServiceClient::new).map_err(Failure::failed)
    }

    pub(super) async fn ask(&self, id: &NodeId) -> Outcome<GetReplicaResponse> {
        match tokio::time::timeout(
            Duration::from_secs(3),
            self.client(id)?.get_replica(GetReplicaRequest {}),
        )
        .await
        {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            _ => Err(Failure::failed(format!("{id} does not answer"))),
        }
    }
}
