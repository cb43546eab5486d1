//! Runs a Byzantine trustee (a liar) against real nodes.
//!
//! The behaviours come from the simulator (`quorate_sim::liars`). This module decides who votes
//! when, and when a test is over. A liar has a trustee's keys and its node's TLS certificate, but
//! it has no sign guard to stop it from signing conflicting statements.

pub(crate) mod double_vote;
pub(crate) mod minority;
pub(crate) mod offence;
mod player;
pub(crate) mod silent;
mod stage;
mod test_type;
pub(crate) mod tolerated;

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use quorate_crypto::SigningKey;
use quorate_node::peers::exchange::{RawError, RawSession, RawTarget, raw_session};
use quorate_protocol::statement::KeyRole;
use quorate_protocol::{Domain, NodeId, Rules};
use quorate_sim::liars::{self, Keys};
use quorate_tls::{ClientPaths, ClientTls};

use crate::failure::{Exit, Failure, Outcome};
use crate::local::NodeLayout;
use crate::output::clock_ms;
use crate::waiting::PATIENCE;

pub(crate) use stage::{Honest, Stage};
pub(crate) use test_type::TestType;

/// A trustee that lies.
pub(crate) struct Liar {
    node_id: NodeId,
    rules: Arc<Rules>,
    vote_key: SigningKey,
    node_key: SigningKey,
    tls: Arc<ClientTls>,
}

/// The boot generation in the liar's hello. No peer compares it with the replicated log. The field
/// exists for the trustee's honest node, which stops signing when it sees a later one.
const GENERATION: u64 = 1;

impl Liar {
    /// Takes a trustee's keys and certificate from its files.
    ///
    /// # Errors
    /// When they cannot be read.
    pub(crate) fn load(
        node_id: &NodeId,
        rules: Arc<Rules>,
        node: &NodeLayout,
        ca_cert: &Path,
    ) -> Outcome<Self> {
        let key = |path| SigningKey::read(path).map_err(Failure::usage);
        let tls = ClientTls::load(&ClientPaths {
            ca_cert: ca_cert.to_owned(),
            cert: node.files.cert.clone(),
            key: node.files.key.clone(),
        })
        .map_err(Failure::usage)?;
        Ok(Self {
            node_id: node_id.clone(),
            rules,
            vote_key: key(&node.files.vote_key)?,
            node_key: key(&node.files.node_key)?,
            tls,
        })
    }

    /// Its id.
    pub(crate) fn node_id(&self) -> &NodeId {
        &self.node_id
    }

    /// What a behaviour from the simulator knows at this moment.
    pub(crate) fn view(&self) -> liars::Stage<'_> {
        liars::Stage {
            me: &self.node_id,
            rules: &self.rules,
            now_ms: clock_ms(),
            state: None,
            keys: self,
            // With this value each liar picks its simplest lie, so that every run is the same.
            dice: 0,
        }
    }

    /// Opens a stream to a node with a valid hello. The liar can then send anything on it.
    ///
    /// # Errors
    /// When the node is unreachable or does not accept the liar as a member.
    pub(crate) async fn session(&self, addr: &str) -> Outcome<RawSession> {
        let target = RawTarget {
            tls: self.tls.clone(),
            addr: addr.to_owned(),
        };
        let until = Instant::now() + PATIENCE;
        let session = loop {
            let session = raw_session(
                &target,
                &self.rules,
                &self.node_id,
                &self.node_key,
                GENERATION,
            );
            match session.await {
                // If the liar's own node has just stopped, its peers are still dialling it.
                Err(RawError::Later { retry, .. }) if Instant::now() + retry < until => {
                    tokio::time::sleep(retry).await;
                }
                session => break session,
            }
        };
        session.map_err(|e| {
            let who = &self.node_id;
            Failure::new(
                Exit::Unavailable,
                format!("cannot open a stream to {addr} as {who}: {e}"),
            )
            .hint(format!(
                "if {who} is already banned, choose another trustee or start a new cluster"
            ))
        })
    }
}

impl Keys for Liar {
    fn sign(&self, role: KeyRole, domain: Domain, statement: &[u8]) -> Vec<u8> {
        let key = match role {
            KeyRole::Vote => &self.vote_key,
            KeyRole::Node => &self.node_key,
        };
        key.sign(domain, statement)
    }
}
