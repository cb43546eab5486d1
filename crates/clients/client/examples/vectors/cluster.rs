//! A cluster whose keys follow from the members' names, so that it can sign anything.

use std::rc::Rc;

use prost::Message;
use quorate_chains::CHAINS;
use quorate_crypto::{Ed25519Verifier, EthereumKey, SigningKey};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, keccak};
use quorate_protocol::rules::{digest_of, name_account};
use quorate_protocol::wire::{
    self, ChainKind, PayloadEncoding, Proof, RulesDocument, SignedStatement,
};
use quorate_protocol::{Choice, Domain, Rules, TxId, Value, proof};

use crate::{cosmos, solana};

/// Fills in the fields that every statement has, and encodes the statement.
macro_rules! statement {
    ($cluster:expr, $name:expr, $kind:ident { $($fields:tt)* }) => {
        wire::$kind {
            cluster_id: digest_of(&$cluster.chain.links[0].document).0.to_vec().into(),
            rules_digest: digest_of($cluster.document()).0.to_vec().into(),
            node_id: $name.into(),
            $($fields)*
        }
        .encode_to_vec()
    };
}

/// Changes a statement of the named member before that member signs it.
type Lie = Rc<dyn Fn(Domain, &str, &mut Vec<u8>)>;

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) chain: wire::RulesChain,
    /// The members that sign the next proof.
    signers: &'static [&'static str],
    /// The last rules, if they are valid. Only certificates need them.
    pub(crate) rules: Option<Rules>,
    lie: Lie,
}

pub(crate) fn seed(name: &str, role: &str) -> [u8; 32] {
    keccak(&[name.as_bytes(), role.as_bytes()])
}

pub(crate) fn key(name: &str, role: &str) -> SigningKey {
    SigningKey::from_seed(seed(name, role))
}

fn chain_key(name: &str) -> EthereumKey {
    EthereumKey::from_bytes(&seed(name, "chain")).expect("a valid scalar")
}

/// Changes an encoded message.
pub(crate) fn edit<M: Message + Default>(bytes: &mut Vec<u8>, change: impl FnOnce(&mut M)) {
    let mut message = M::decode(&**bytes).expect("a valid message");
    change(&mut message);
    *bytes = message.encode_to_vec();
}

/// A member record, which its keys sign after `change`.
pub(crate) fn member(
    name: &str,
    is_owner: bool,
    change: impl FnOnce(&mut Vec<u8>),
) -> wire::SignedMemberRecord {
    let owner = is_owner.then(|| chain_key(name));
    let mut record = wire::MemberRecord {
        cluster_name: "vectors".into(),
        node_id: name.into(),
        scheme: wire::SignatureScheme::Ed25519.into(),
        vote_key: key(name, "vote").public_key().bytes.into(),
        node_key: key(name, "node").public_key().bytes.into(),
        chain_address: owner.iter().flat_map(|key| key.address().0).collect(),
    }
    .encode_to_vec();
    change(&mut record);
    let message = [Domain::Member.tag(), &record].concat();
    wire::SignedMemberRecord {
        vote_signature: key(name, "vote").sign(Domain::Member, &record),
        node_signature: key(name, "node").sign(Domain::Member, &record),
        chain_signature: owner.iter().flat_map(|key| key.sign(&message)).collect(),
        record,
    }
}

/// A member record with the chain key that this kind of chain needs.
pub(crate) fn member_on(
    kind: ChainKind,
    name: &str,
    change: impl FnOnce(&mut Vec<u8>),
) -> wire::SignedMemberRecord {
    match kind {
        ChainKind::Solana => member_with(name, &key(name, "chain"), change),
        _ => member(name, has_owners(kind), change),
    }
}

/// A member record with an Ed25519 chain key.
pub(crate) fn member_with(
    name: &str,
    owner: &SigningKey,
    change: impl FnOnce(&mut Vec<u8>),
) -> wire::SignedMemberRecord {
    let mut signed = member(name, false, |bytes| {
        edit(bytes, |it: &mut wire::MemberRecord| {
            it.chain_address = owner.public_key().bytes.into()
        });
        change(bytes);
    });
    signed.chain_signature = owner.sign(Domain::Member, &signed.record);
    signed
}

fn has_owners(kind: ChainKind) -> bool {
    !matches!(kind, ChainKind::Ledger | ChainKind::None)
}

/// An output of a Bitcoin transaction.
pub(crate) fn coin(vout: &str) -> String {
    format!("{}:{vout}", "ab".repeat(32))
}

pub(crate) fn target(document: &mut RulesDocument) -> &mut wire::ChainTarget {
    document.chain.get_or_insert_default()
}

pub(crate) fn payment(to: ChainAddress, again: Option<&str>) -> Value {
    let again = again.map(|it| it.parse().expect("a valid tx_id"));
    let call = Call {
        to,
        amount: Amount(1 << 70),
        data: vec![1, 2, 3],
        again,
    };
    Value::Data(call.to_value().into())
}

impl Cluster {
    /// Alice, Bob and Carol with t = 2, unless `change` says otherwise.
    pub(crate) fn new(kind: ChainKind, change: impl FnOnce(&mut RulesDocument)) -> Self {
        let mut document = RulesDocument {
            first_protocol: 0,
            cluster_name: "vectors".into(),
            epoch: 1,
            members: ["alice", "bob", "carol"]
                .map(|name| member_on(kind, name, |_| {}))
                .into(),
            threshold: 2,
            dissent: wire::DissentPolicy::Abort.into(),
            silence: wire::SilencePolicy::Mark.into(),
            vote_timeout_ms: 1_000,
            clock_skew_ms: 100,
            ..Default::default()
        };
        let chain = target(&mut document);
        chain.set_kind(kind);
        chain.chain_id = "31337".into();
        if kind == ChainKind::Bitcoin {
            chain.set_encoding(PayloadEncoding::BitcoinPayment);
            (chain.chain_id, chain.start) = ("regtest".into(), coin("0"));
            (chain.confirmations, chain.first_block) = (6, 100);
        } else if kind == ChainKind::Cosmos {
            chain.set_encoding(PayloadEncoding::CosmosPayment);
            (chain.chain_id, chain.start) = (cosmos::CHAIN_ID.into(), "1/0".into());
            (chain.confirmations, chain.cosmos) = (1, Some(cosmos::network()));
        } else if kind == ChainKind::Solana {
            chain.set_encoding(PayloadEncoding::SolanaPayment);
            (chain.chain_id, chain.start) = (solana::DEVNET.into(), "1/0".into());
            chain.confirmations = 1;
        } else if has_owners(kind) {
            chain.set_encoding(PayloadEncoding::EvmCall);
            chain.call_gas = 100_000;
        } else {
            chain.set_encoding(PayloadEncoding::QuorateV1);
            chain.account = "treasury".into();
            chain.first_nonce = 5;
            chain.confirmations = (kind == ChainKind::Ledger).into();
        }
        change(&mut document);
        name_account(&mut document, CHAINS);
        Self::of(document.encode_to_vec())
    }

    pub(crate) fn of(document: Vec<u8>) -> Self {
        let rules = Rules::genesis(&document, CHAINS, &Ed25519Verifier).ok();
        let links = vec![wire::RulesLink {
            document,
            ..Default::default()
        }];
        Self {
            chain: wire::RulesChain { links },
            signers: &["alice", "bob"],
            rules,
            lie: Rc::new(|_, _, _| {}),
        }
    }

    pub(crate) fn document(&self) -> &[u8] {
        &self.chain.links.last().expect("a genesis").document
    }

    pub(crate) fn rules(&self) -> &Rules {
        self.rules.as_ref().expect("valid rules")
    }

    pub(crate) fn by(&self, signers: &'static [&'static str]) -> Self {
        Self {
            signers,
            ..self.clone()
        }
    }

    pub(crate) fn lying(&self, lie: impl Fn(Domain, &str, &mut Vec<u8>) + 'static) -> Self {
        Self {
            lie: Rc::new(lie),
            ..self.clone()
        }
    }

    /// All members change their statements of one kind before they sign them.
    pub(crate) fn saying<M: Message + Default + 'static>(
        &self,
        kind: Domain,
        change: fn(&mut M),
    ) -> Self {
        self.lying(move |domain, _, bytes| {
            if domain == kind {
                edit(bytes, change);
            }
        })
    }

    /// Decides the next epoch's document, whether or not that document is valid.
    pub(crate) fn amended(&self, change: impl FnOnce(&mut RulesDocument)) -> Self {
        self.amended_with(change, |_, rules| rules?.handover())
    }

    /// Like [`Self::amended`], with any payload as the handover. The payload is made from the
    /// document's bytes, and from its rules if they are valid.
    pub(crate) fn amended_with(
        &self,
        change: impl FnOnce(&mut RulesDocument),
        handover: impl FnOnce(&[u8], Option<&Rules>) -> Option<Vec<u8>>,
    ) -> Self {
        let (mut document, epoch) = (self.document().to_vec(), self.rules().epoch() + 1);
        edit(&mut document, |next: &mut RulesDocument| {
            (next.epoch, next.predecessor) = (epoch, self.rules().digest().0.into());
            change(next);
        });
        let rules = self.rules().successor(&document, &Ed25519Verifier).ok();
        let (tx_id, handover) = (TxId::rules(epoch, 1), handover(&document, rules.as_ref()));
        let observations = handover
            .iter()
            .flat_map(|_| self.observations(&tx_id))
            .collect();
        let justification =
            Some(self.decide(&tx_id, &proof::rules_value(digest_of(&document)), handover));
        let mut chain = self.chain.clone();
        chain.links.push(wire::RulesLink {
            document,
            justification,
            observations,
        });
        Self {
            chain,
            rules,
            ..self.clone()
        }
    }

    pub(crate) fn certificate(&self, value: &Value) -> Proof {
        let tx_id = "inv-1".parse().expect("a valid tx_id");
        let payload = self.rules().payload(&tx_id, value);
        proof::certificate(
            self.chain.clone(),
            self.decide(&tx_id, value, Some(payload)),
        )
    }

    pub(crate) fn abort(&self) -> Proof {
        let reason = wire::AbortReason::Timeout.into();
        let abort = |name: &str| {
            statement!(
                self,
                name,
                AbortStatement {
                    tx_id: "inv-1".into(),
                    reason
                }
            )
        };
        proof::abort_proof(self.chain.clone(), self.all_sign(Domain::Abort, abort))
    }

    pub(crate) fn accusation(&self, accused: &str) -> Proof {
        let accusations = self.all_sign(Domain::Accusation, |name| {
            statement!(
                self,
                name,
                AccusationStatement {
                    accused: accused.into(),
                    kind: wire::AccusationKind::Operator.into(),
                    tx_id: "inv-1".into(),
                    subject_digest: vec![7; 32],
                    time_ms: 1,
                }
            )
        });
        proof::accusation_proof(self.chain.clone(), accusations)
    }

    /// Carol votes for 42, and `name` votes for `choice` some time later.
    pub(crate) fn double_vote(&self, name: &str, choice: &Choice, later_ms: u64) -> Proof {
        let first = self.vote("carol", "inv-1", &Value::Number(42).into(), 0);
        self.pair(first, self.vote(name, "inv-1", choice, later_ms))
    }

    /// Carol signs two PBFT votes for one place.
    pub(crate) fn equivocation(&self, phase: wire::PbftPhase, digests: [u8; 2]) -> Proof {
        let [first, second] = digests.map(|digest| {
            let vote = statement!(
                self,
                "carol",
                PbftVoteStatement {
                    phase: phase.into(),
                    view: 3,
                    number: u64::MAX,
                    digest: vec![digest; 32].into(),
                    lock_view: 0,
                    base: vec![9; 32].into(),
                }
            );
            self.sign(Domain::Pbft, "carol", vote)
        });
        self.pair(first, second)
    }

    /// The signers vote for 42, and `name` votes for `choice`.
    pub(crate) fn dissent(&self, name: &str, choice: &Choice) -> Proof {
        self.evidence(wire::misbehaviour::Kind::MinorityVote(wire::MinorityVote {
            dissent: Some(self.vote(name, "inv-1", choice, 0)),
            majority: self.votes("inv-1", &Value::Number(42)),
        }))
    }

    fn pair(&self, first: SignedStatement, second: SignedStatement) -> Proof {
        let (first, second) = (Some(first), Some(second));
        self.evidence(wire::misbehaviour::Kind::DoubleVote(wire::DoubleVote {
            first,
            second,
        }))
    }

    fn evidence(&self, kind: wire::misbehaviour::Kind) -> Proof {
        proof::evidence(self.chain.clone(), wire::Misbehaviour { kind: Some(kind) })
    }

    fn vote(&self, name: &str, tx_id: &str, choice: &Choice, later_ms: u64) -> SignedStatement {
        let (tx_id, choice, time_ms) = (tx_id.into(), Some(choice.into()), 1_000 + later_ms);
        self.sign(
            Domain::Vote,
            name,
            statement!(
                self,
                name,
                VoteStatement {
                    tx_id,
                    choice,
                    time_ms
                }
            ),
        )
    }

    fn votes(&self, tx_id: &str, value: &Value) -> Vec<SignedStatement> {
        let vote = |name: &&str| self.vote(name, tx_id, &value.clone().into(), 0);
        self.signers.iter().map(vote).collect()
    }

    pub(crate) fn decide(
        &self,
        tx_id: &TxId,
        value: &Value,
        payload: Option<Vec<u8>>,
    ) -> wire::DecisionProof {
        let account = self.rules().chain().account.clone();
        let reservation = payload.map(|payload| wire::Reservation {
            account,
            nonce: 5,
            payload,
        });
        let decisions = self.all_sign(Domain::Decision, |name| {
            statement!(
                self,
                name,
                DecisionStatement {
                    tx_id: tx_id.to_string(),
                    value: Some(value.into()),
                    reservation: reservation.clone()
                }
            )
        });
        wire::DecisionProof {
            votes: self.votes(tx_id.as_str(), value),
            decisions,
            calls: Vec::new(),
        }
    }

    fn observations(&self, tx_id: &TxId) -> Vec<SignedStatement> {
        self.all_sign(Domain::Observation, |name| {
            statement!(
                self,
                name,
                ObservationStatement {
                    tx_id: tx_id.to_string(),
                    account: self.rules().chain().account.clone(),
                    nonce: 5,
                    outcome: wire::ChainOutcome::Confirmed.into(),
                    tx_hash: vec![1; 64],
                    block_number: 12,
                    block_hash: vec![2; 64],
                    round: 1,
                }
            )
        })
    }

    fn all_sign(
        &self,
        domain: Domain,
        statement: impl Fn(&str) -> Vec<u8>,
    ) -> Vec<SignedStatement> {
        let sign = |name: &&str| self.sign(domain, name, statement(name));
        self.signers.iter().map(sign).collect()
    }

    fn sign(&self, domain: Domain, name: &str, mut statement: Vec<u8>) -> SignedStatement {
        (self.lie)(domain, name, &mut statement);
        let role = if domain == Domain::Vote {
            "vote"
        } else {
            "node"
        };
        let mut approval = Vec::new();
        if domain == Domain::Decision
            && let Some(safe) = self.rules().safe()
            && let Ok(decision) = wire::DecisionStatement::decode(&*statement)
            && let Some(reservation) = decision.reservation
        {
            approval.extend(chain_key(name).sign(&safe.approval(&reservation)));
        }
        SignedStatement {
            signature: key(name, role).sign(domain, &statement),
            statement,
            approval,
        }
    }
}
