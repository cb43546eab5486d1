//! Defines the rows of the audit tables as Rust types, which all backends share.

use quorate_protocol::wire::{
    AccusationKind, BallotState, BanProof, SignedStatement, ViolationType,
};
use quorate_protocol::{Choice, NodeId, PeerId, TxId, Value};

/// State of a row of `blockchain_submissions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SubmissionState {
    /// Reserved, and not yet concluded.
    Pending,
    /// t members saw it take effect.
    Confirmed,
    /// The chain refused it, or it was given up.
    Failed,
    /// Never submitted: a trustee lied.
    AbortedByzantine,
    /// Never submitted: the deadline passed.
    AbortedTimeout,
    /// Never submitted: no value could reach the threshold.
    AbortedSplit,
}

impl SubmissionState {
    /// The word in the `state` column.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Confirmed => "CONFIRMED",
            Self::Failed => "FAILED",
            Self::AbortedByzantine => "ABORTED_BYZANTINE",
            Self::AbortedTimeout => "ABORTED_TIMEOUT",
            Self::AbortedSplit => "ABORTED_SPLIT",
        }
    }

    /// The state that a word in the `state` column stands for.
    pub fn parse(word: &str) -> Option<Self> {
        Some(match word {
            "PENDING" => Self::Pending,
            "CONFIRMED" => Self::Confirmed,
            "FAILED" => Self::Failed,
            "ABORTED_BYZANTINE" => Self::AbortedByzantine,
            "ABORTED_TIMEOUT" => Self::AbortedTimeout,
            "ABORTED_SPLIT" => Self::AbortedSplit,
            _ => return None,
        })
    }

    /// The state of a ballot's row; none while the ballot has no row.
    pub fn of(state: BallotState) -> Option<Self> {
        Some(match state {
            BallotState::Submitted => Self::Pending,
            BallotState::Confirmed => Self::Confirmed,
            BallotState::Failed => Self::Failed,
            BallotState::AbortedByzantine => Self::AbortedByzantine,
            BallotState::AbortedTimeout => Self::AbortedTimeout,
            BallotState::AbortedSplit => Self::AbortedSplit,
            BallotState::Unspecified | BallotState::Collecting | BallotState::ThresholdReached => {
                return None;
            }
        })
    }

    /// The ballot's state.
    pub fn ballot_state(self) -> BallotState {
        match self {
            Self::Pending => BallotState::Submitted,
            Self::Confirmed => BallotState::Confirmed,
            Self::Failed => BallotState::Failed,
            Self::AbortedByzantine => BallotState::AbortedByzantine,
            Self::AbortedTimeout => BallotState::AbortedTimeout,
            Self::AbortedSplit => BallotState::AbortedSplit,
        }
    }
}

/// A row of `blockchain_submissions`, or of its archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubmissionRow {
    /// The transaction.
    pub tx_id: TxId,
    /// Its state.
    pub state: SubmissionState,
    /// The value decided; none for a ballot aborted without one.
    pub value: Option<Value>,
    /// The reserved account; none for an aborted ballot.
    pub account: Option<String>,
    /// The reserved nonce; none for an aborted ballot.
    pub nonce: Option<u64>,
    /// What is sent; none for an aborted ballot.
    pub payload: Option<Vec<u8>>,
    /// The hash of the transaction on the chain, once concluded.
    pub tx_hash: Option<Vec<u8>>,
    /// Height of its block, once concluded.
    pub block_number: Option<u64>,
    /// 1 once the transaction was in a block. Earlier versions counted how often it was sent.
    pub attempts: u32,
    /// When it was reserved, or aborted: milliseconds since the Unix epoch.
    pub submitted_at_ms: u64,
    /// When it was confirmed: milliseconds since the Unix epoch.
    pub confirmed_at_ms: Option<u64>,
}

/// How many submissions there are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubmissionCounts {
    /// Reserved, and not yet concluded.
    pub pending: u64,
    /// In the archive.
    pub archived: u64,
}

/// How a third party can confirm a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProofKind {
    /// Signed statements of the liar itself prove it.
    Proven,
    /// t members accuse it.
    Accused,
    /// Every reader of the log can count it.
    Counted,
}

impl ProofKind {
    /// The word in the `proof_kind` column.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Proven => "proven",
            Self::Accused => "accused",
            Self::Counted => "counted",
        }
    }

    /// The kind that a word in the `proof_kind` column stands for.
    pub fn parse(word: &str) -> Option<Self> {
        Some(match word {
            "proven" => Self::Proven,
            "accused" => Self::Accused,
            "counted" => Self::Counted,
            _ => return None,
        })
    }
}

/// A row of `byzantine_violations`.
#[derive(Clone, Debug, PartialEq)]
pub struct ViolationRow {
    /// Ascends in the order of detection.
    pub id: u64,
    /// BLAKE3-256 of the member's vote key; none when the store does not know it.
    pub peer_id: Option<PeerId>,
    /// The member that committed the violation.
    pub node_id: NodeId,
    /// In which ballot, if in one.
    pub tx_id: Option<TxId>,
    /// The type of the violation.
    pub violation_type: ViolationType,
    /// How the violation can be confirmed.
    pub proof_kind: ProofKind,
    /// The evidence. Where a third party can check it, `proof` is the hexadecimal form of
    /// a `quorate.v1.Proof`, which `quorate verify` reads.
    pub evidence: serde_json::Value,
    /// When the log saw it: milliseconds since the Unix epoch.
    pub detected_at_ms: u64,
    /// The hash over the previous row's hash and this row. See [`seal`](crate::seal).
    pub hash: [u8; 32],
}

/// A row of `vote_history`.
#[derive(Clone, Debug, PartialEq)]
pub struct VoteRow {
    /// The transaction.
    pub tx_id: TxId,
    /// The member that voted.
    pub node_id: NodeId,
    /// BLAKE3-256 of its vote key; none when the store does not know the member.
    pub peer_id: Option<PeerId>,
    /// Its vote key; none when the store does not know the member.
    pub public_key: Option<Vec<u8>>,
    /// What it says.
    pub choice: Choice,
    /// The vote arrived after the ballot was submitted or had ended.
    pub late: bool,
    /// Its ballot expired since; if that opens again, the trustee votes anew.
    pub expired: bool,
    /// The vote itself.
    pub vote: SignedStatement,
    /// When the log recorded it: milliseconds since the Unix epoch.
    pub received_at_ms: u64,
}

/// A row of `decisions`: how the votes of one ballot came out.
#[derive(Clone, Debug, PartialEq)]
pub struct DecisionRow {
    /// The transaction.
    pub tx_id: TxId,
    /// The value with t votes, if there was one.
    pub value: Option<Value>,
    /// The members that voted for the value. Without a value, all members that voted.
    pub participating_nodes: Vec<NodeId>,
    /// All votes recorded when the ballot came out.
    pub total_votes: u32,
    /// Some value had t votes.
    pub threshold_reached: bool,
    /// Bytes of a `quorate.v1.Proof` that holds the certificate, or the abort proof, once
    /// it is in the log.
    pub certificate: Option<Vec<u8>>,
}

/// A row of `node_reputation`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReputationRow {
    /// BLAKE3-256 of the vote key.
    pub peer_id: PeerId,
    /// The member.
    pub node_id: NodeId,
    /// Thousandths, 0 to 1000; the column holds them as 0 to 1.
    pub thousandths: u32,
    /// Votes recorded.
    pub total_votes: u64,
    /// Violations found.
    pub violations_count: u64,
    /// It is banned.
    pub banned: bool,
    /// When the log last heard of it: milliseconds since the Unix epoch.
    pub last_seen_ms: Option<u64>,
}

impl ReputationRow {
    /// Of a key that has signed nothing yet.
    pub(crate) fn new(peer_id: PeerId, node_id: NodeId) -> Self {
        Self {
            peer_id,
            node_id,
            thousandths: 1000,
            total_votes: 0,
            violations_count: 0,
            banned: false,
            last_seen_ms: None,
        }
    }
}

/// A row of `accusations`.
#[derive(Clone, Debug, PartialEq)]
pub struct AccusationRow {
    /// Who is accused.
    pub accused: NodeId,
    /// The accusing member.
    pub by: NodeId,
    /// What the member is accused of.
    pub kind: AccusationKind,
    /// In which ballot, if in one.
    pub tx_id: Option<TxId>,
    /// The accusation itself.
    pub accusation: SignedStatement,
    /// When it came to the log: milliseconds since the Unix epoch.
    pub at_ms: u64,
}

/// A row of `bans`.
#[derive(Clone, Debug, PartialEq)]
pub struct BanRow {
    /// BLAKE3-256 of the member's vote key; none when the store does not know it.
    pub peer_id: Option<PeerId>,
    /// The banned member.
    pub node_id: NodeId,
    /// The violation that caused the ban.
    pub violation_type: ViolationType,
    /// How the violation can be confirmed.
    pub proof_kind: ProofKind,
    /// The proof, as the log has it.
    pub proof: BanProof,
    /// Since when: milliseconds since the Unix epoch.
    pub banned_at_ms: u64,
    /// When it was lifted, if it was: milliseconds since the Unix epoch.
    pub lifted_at_ms: Option<u64>,
}

/// Selects rows. A row must match every field that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Of this transaction.
    pub tx_id: Option<TxId>,
    /// About this member.
    pub node_id: Option<NodeId>,
    /// At most so many, the latest ones; none for all.
    pub limit: Option<u32>,
}

impl Filter {
    /// Rows of one transaction.
    pub fn tx(tx_id: &TxId) -> Self {
        Self {
            tx_id: Some(tx_id.clone()),
            ..Self::default()
        }
    }

    /// Rows about one member.
    pub fn node(node_id: &NodeId) -> Self {
        Self {
            node_id: Some(node_id.clone()),
            ..Self::default()
        }
    }
}

/// A row of `vote_requests`: a client asked its node for a vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoteRequest {
    /// The transaction.
    pub tx_id: TxId,
    /// The trustee whose node was asked.
    pub node_id: NodeId,
    /// The identity in the client's TLS certificate.
    pub client: String,
    /// That certificate's serial number in hexadecimal, as `quorate certs revoke` takes it.
    pub serial: String,
    /// A decimal number, `0x` and the bytes in hexadecimal, or `abstention`.
    pub choice: String,
    /// The node's time of the request, in milliseconds since the Unix epoch.
    pub requested_ms: u64,
}

/// A row of `passkey_approvals`: an assertion with which a person has approved requests.
#[derive(Clone, Debug, PartialEq)]
pub struct PasskeyApproval {
    /// The trustee.
    pub node_id: NodeId,
    /// The person's name.
    pub person: String,
    /// The assertion with its challenge.
    pub assertion: quorate_protocol::wire::PasskeyAssertion,
    /// The passkey's public key in DER.
    pub public_key: Vec<u8>,
    /// The node's time, in milliseconds since the Unix epoch.
    pub approved_ms: u64,
}

/// A row of `payee_steps`. It waits in the node's journal in protobuf's encoding.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PayeeStep {
    /// The trustee.
    #[prost(string, tag = "1")]
    pub node_id: String,
    /// The proposal's id.
    #[prost(string, tag = "2")]
    pub id: String,
    /// `proposed`, `confirmed`, `announced`, `added` or `stopped`.
    #[prost(string, tag = "3")]
    pub step: String,
    /// The payee's name.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The payee's address.
    #[prost(string, tag = "5")]
    pub address: String,
    /// Who has taken the step. It is empty if the node has.
    #[prost(string, tag = "6")]
    pub actor: String,
    /// Why it was stopped.
    #[prost(string, tag = "7")]
    pub detail: String,
    /// The assertion of a proposal or a confirmation. It is empty otherwise.
    #[prost(message, required, tag = "8")]
    pub assertion: quorate_protocol::wire::PasskeyAssertion,
    /// The passkey's public key in DER.
    #[prost(bytes = "vec", tag = "9")]
    pub public_key: Vec<u8>,
    /// The node's time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "10")]
    pub time_ms: u64,
}

/// A row of `policy_results`: what a trustee's policy said about a value.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyResult {
    /// The transaction.
    pub tx_id: TxId,
    /// The trustee.
    pub node_id: NodeId,
    /// `request`, `approval`, `vote` or `callback`.
    pub occasion: String,
    /// The names of the clients that asked, with commas between them.
    pub client: String,
    /// The value, as in [`VoteRequest::choice`].
    pub choice: String,
    /// The result and its rule.
    pub ruling: quorate_protocol::wire::PolicyRuling,
    /// Identifies the policy's text.
    pub fingerprint: String,
    /// The node's time, in milliseconds since the Unix epoch.
    pub ruled_ms: u64,
}

impl PolicyResult {
    /// The text columns, in the table's order.
    pub(crate) fn texts(&self) -> Vec<String> {
        let texts = [
            self.tx_id.as_str(),
            self.node_id.as_str(),
            &self.occasion,
            &self.client,
            &self.choice,
            &self.ruling.result,
            &self.ruling.rule,
            &self.ruling.message,
            if self.ruling.enforced {
                "enforce"
            } else {
                "report"
            },
            &self.fingerprint,
        ];
        let key = blake3::hash(texts.join("\0").as_bytes()).to_hex();
        texts
            .into_iter()
            .chain([&key[..32]])
            .map(str::to_owned)
            .collect()
    }
}

/// How much of the replicated log the table `request_outcomes` covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutcomesCursor {
    /// Every id that has changed up to this revision has its row.
    pub revision: u64,
    /// The latest revision of which any row knows.
    pub seen: u64,
    /// The log's digest at `seen`, which reveals a fork.
    pub digest: [u8; 32],
}

/// One write to the table `request_outcomes`.
#[derive(Clone, Debug)]
pub struct OutcomesStep {
    /// Whether all earlier rows are deleted first.
    pub is_first: bool,
    /// The new rows, which have neither `failure` nor `prospect`.
    pub outcomes: Vec<quorate_protocol::wire::PaymentOutcome>,
    /// The position after this write.
    pub cursor: OutcomesCursor,
    /// The log's time at the cursor's revision, in milliseconds since the Unix epoch.
    pub logged_ms: u64,
    /// It is `None` if the store refuses prospects. The view then shows none.
    pub prospects: Option<ProspectsStep>,
}

/// How much of the replicated log the tables `payment_prospects` and `ending_statements` cover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProspectsPosition {
    /// This role can neither use nor create the tables, for this human-readable reason.
    Refused(String),
    /// Nothing has been written yet.
    Empty,
    /// The position of the last write.
    At(OutcomesCursor),
}

/// One write to the tables `payment_prospects` and `ending_statements`.
#[derive(Clone, Debug)]
pub struct ProspectsStep {
    /// Whether all earlier rows are deleted first.
    pub is_first: bool,
    /// The new rows of `payment_prospects`.
    pub rows: Vec<ProspectRow>,
    /// The new rows of `ending_statements`. Some may be there already.
    pub endings: Vec<EndingRow>,
    /// The position after this write. The view shows the rows once it equals that of the outcomes.
    pub cursor: OutcomesCursor,
}

/// Whether an id will be paid, in the words of the view `payment_outcomes`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProspectRow {
    /// The id under which users know the payment.
    pub tx_id: String,
    /// The status to which this prospect belongs.
    pub status: String,
    /// The kind of the prospect, such as NOT_NOW.
    pub prospect: &'static str,
    /// UNSAFE or ASK_NODE.
    pub refund: &'static str,
    /// The evidence of a failure, such as PROVEN.
    pub failure: &'static str,
    /// A human-readable sentence.
    pub summary: String,
}

/// A member's give-up of an id that has no nonce, or its promise never to decide that id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndingRow {
    /// The id under which users know the payment.
    pub tx_id: TxId,
    /// The entry of the replicated log that has the signed statement.
    pub revision: u64,
    /// The member that has signed it.
    pub node_id: String,
    /// GIVE_UP or PROMISE.
    pub act: &'static str,
    /// The entry's time, in milliseconds since the Unix epoch.
    pub logged_ms: u64,
}
