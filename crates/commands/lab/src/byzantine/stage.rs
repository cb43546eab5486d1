//! The participants of one Byzantine test: the liar, and a client for each honest trustee.

use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use quorate_node::peers::exchange::RawSession;
use quorate_protocol::{NodeId, Rules, TxId};
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{Ballot, SubmitRequest, WaitFor};
use tonic::Code;

use super::Liar;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::waiting::{PATIENCE, is_banned, is_final, until_ballot};

/// An honest trustee.
#[derive(Clone, Debug)]
pub(crate) struct Honest {
    /// Its id.
    pub(crate) node_id: NodeId,
    /// Where its node listens.
    pub(crate) endpoint: String,
    /// A client of its node.
    pub(crate) client: Client,
}

/// The setup of one Byzantine test.
pub(crate) struct Stage {
    /// The liar.
    pub(crate) liar: Liar,
    /// The others.
    pub(crate) honest: Vec<Honest>,
    /// The rules of the cluster.
    pub(crate) rules: Arc<Rules>,
    /// The transaction it is about.
    pub(crate) tx_id: TxId,
}

impl Stage {
    /// The first honest trustee. A liar forges this trustee's votes, and the test reads the
    /// ballot's status from its node.
    ///
    /// # Errors
    /// When there is none.
    pub(crate) fn first(&self) -> Outcome<&Honest> {
        self.honest.first().ok_or_else(|| {
            Failure::usage("this test needs at least one honest trustee besides the liar")
                .hint("start a larger cluster: quorate dev --nodes 5 --threshold 4")
        })
    }

    /// The liar's streams to all the others.
    ///
    /// # Errors
    /// When one of them cannot be reached or refuses the liar.
    pub(super) async fn sessions(&self) -> Outcome<Vec<RawSession>> {
        let open = self
            .honest
            .iter()
            .map(|honest| self.liar.session(&honest.endpoint));
        try_join_all(open).await
    }

    /// All honest trustees vote for a number at the same time, each at its own node. Trustees that
    /// were banned in an earlier test are refused, which is not an error.
    ///
    /// # Errors
    /// When a vote is refused for another reason.
    pub(crate) async fn honest_votes(&self, number: u64) -> Outcome {
        let votes = self.honest.iter().map(|honest| {
            honest.client.submit(SubmitRequest {
                tx_id: self.tx_id.to_string(),
                vote: Some(Vote::Number(number)),
                wait: WaitFor::Recorded.into(),
            })
        });
        for vote in join_all(votes).await {
            match vote {
                Err(refusal) if refusal.code() != Some(Code::PermissionDenied) => {
                    return Err(refusal);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Waits until the ballot meets a condition, and returns it.
    ///
    /// # Errors
    /// When that does not happen.
    pub(crate) async fn until(
        &self,
        what: &str,
        is_so: impl Fn(&Ballot) -> bool,
    ) -> Outcome<Ballot> {
        let client = &self.first()?.client;
        until_ballot(client, self.tx_id.as_str(), what, PATIENCE, is_so).await
    }

    /// The ballot when it is over and the liar banned.
    ///
    /// # Errors
    /// When that does not happen.
    pub(crate) async fn until_caught(&self) -> Outcome<Ballot> {
        let liar = self.liar.node_id().as_str();
        let what = format!("the ballot to end and {liar} to be banned");
        self.until(&what, |ballot| is_final(ballot) && is_banned(ballot, liar))
            .await
    }
}
