//! Signatures on which libraries disagree: the edge cases of ZIP-215, malleable ECDSA, and hybrids.

use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::scalar::clamp_integer;
use curve25519_dalek::{EdwardsPoint, Scalar};
use ml_dsa::MlDsa87;
use quorate_ethereum_rules::ChainAddress;
use quorate_protocol::Domain;
use quorate_protocol::wire::{
    ChainKind, MemberRecord, Proof, SignatureScheme, SignedMemberRecord, SignedStatement,
    proof::Kind,
};
use sha2::{Digest as _, Sha512};

use crate::case::{Case, case};
use crate::cluster::{Cluster, edit, key, member, member_on, payment, seed};

pub(crate) fn cases() -> Vec<Case> {
    [
        zip215(),
        weak_keys(ChainKind::Ledger),
        approvals(),
        hybrid(),
    ]
    .concat()
}

/// Changes the first abort statement or decision of a proof.
fn with_first(mut proof: Proof, change: impl FnOnce(&mut SignedStatement)) -> Proof {
    match &mut proof.kind {
        Some(Kind::Abort(it)) => change(&mut it.aborts[0]),
        Some(Kind::Certificate(it)) => change(&mut it.proof.get_or_insert_default().decisions[0]),
        _ => unreachable!("only these two kinds are passed in"),
    }
    proof
}

/// The signature `R || s` with s = nonce + H(R, key, message) × secret.
fn craft(r: [u8; 32], nonce: Scalar, key: EdwardsPoint, secret: Scalar, message: &[u8]) -> Vec<u8> {
    let hash = Sha512::new()
        .chain_update(r)
        .chain_update(key.compress().0)
        .chain_update(message);
    [r, (nonce + Scalar::from_hash(hash) * secret).to_bytes()].concat()
}

/// The secret scalar of one of Alice's keys.
fn secret(role: &str) -> Scalar {
    let expanded = Sha512::digest(seed("alice", role));
    Scalar::from_bytes_mod_order(clamp_integer(std::array::from_fn(|i| expanded[i])))
}

fn zip215() -> Vec<Case> {
    let abort = Cluster::new(ChainKind::Ledger, |_| {}).abort();
    let secret = secret("node");
    let signed = |r, nonce| {
        with_first(abort.clone(), |it| {
            let message = [Domain::Abort.tag(), &it.statement].concat();
            it.signature = craft(r, nonce, EdwardsPoint::mul_base(&secret), secret, &message);
        })
    };
    let encoding = |(first, middle, last)| {
        let mut bytes = [middle; 32];
        (bytes[0], bytes[31]) = (first, last);
        bytes
    };
    let mut all = Vec::new();
    for (i, point) in EIGHT_TORSION.iter().enumerate() {
        let proof = signed(point.compress().0, Scalar::ZERO);
        all.push(case(
            &format!("ZIP-215: R of small order {i}"),
            "aborted",
            proof,
        ));
    }
    // Either x = 0 has the sign bit, or y is not reduced.
    let odd = [
        (1, 0, 0x80),
        (0xec, 0xff, 0xff),
        (0xed, 0xff, 0x7f),
        (0xed, 0xff, 0xff),
        (0xee, 0xff, 0x7f),
        (0xee, 0xff, 0xff),
    ];
    for (i, r) in odd.map(encoding).into_iter().enumerate() {
        all.push(case(
            &format!("ZIP-215: non-canonical R {i}"),
            "aborted",
            signed(r, Scalar::ZERO),
        ));
    }
    let mixed = (EdwardsPoint::mul_base(&Scalar::ONE) + EIGHT_TORSION[1])
        .compress()
        .0;
    let unreduced = with_first(abort.clone(), |it| {
        // Adds the group's order to s, as (order - 1) + 1.
        let mut carry = 1;
        for (byte, add) in it.signature[32..].iter_mut().zip((-Scalar::ONE).to_bytes()) {
            [*byte, carry] = (u16::from(*byte) + u16::from(add) + u16::from(carry)).to_le_bytes();
        }
    });
    all.extend([
        case(
            "ZIP-215: R of mixed order",
            "aborted",
            signed(mixed, Scalar::ONE),
        ),
        case(
            "ZIP-215: R is not on the curve",
            "NOT_PROVEN",
            signed(encoding((2, 0, 0)), Scalar::ZERO),
        ),
        case("ZIP-215: s is not reduced", "NOT_PROVEN", unreduced),
    ]);
    all
}

/// ZIP-215 accepts the signatures of these keys, so the rules must refuse the keys themselves. The
/// weak key is the chain key on Solana, and otherwise the vote key.
fn weak_keys(kind: ChainKind) -> Vec<Case> {
    let on_solana = kind == ChainKind::Solana;
    let weak = |name, secret, torsion: usize| {
        let point = EdwardsPoint::mul_base(&secret) + EIGHT_TORSION[torsion];
        let mut carol = member("carol", false, |bytes| {
            edit(bytes, |it: &mut MemberRecord| match on_solana {
                true => it.chain_address = point.compress().0.into(),
                false => it.vote_key = point.compress().0.into(),
            })
        });
        let message = [Domain::Member.tag(), &carol.record].concat();
        let signature = craft(
            EIGHT_TORSION[0].compress().0,
            Scalar::ZERO,
            point,
            secret,
            &message,
        );
        match on_solana {
            true => carol.chain_signature = signature,
            false => carol.vote_signature = signature,
        }
        case(
            name,
            "BAD_RULES",
            Cluster::new(kind, |it| it.members[2] = carol).abort(),
        )
    };
    vec![
        weak("ZIP-215: the identity as a key", Scalar::ZERO, 0),
        weak("ZIP-215: a key of small order", Scalar::ZERO, 1),
        weak("ZIP-215: a key with a component of order 8", Scalar::ONE, 1),
        weak("ZIP-215: a key with a component of order 2", Scalar::ONE, 4),
    ]
}

/// Solana's chain keys sign their records with plain Ed25519 by ZIP-215, whatever the scheme is.
pub(crate) fn chain_keys() -> Vec<Case> {
    let kind = ChainKind::Solana;
    let good = |name, alice| {
        let cluster = Cluster::new(kind, |it| it.members[0] = alice);
        case(name, "aborted 1", cluster.by(&["bob", "carol"]).abort())
    };
    let (mut alice, secret) = (member_on(kind, "alice", |_| {}), secret("chain"));
    let (r, point) = (
        EIGHT_TORSION[1].compress().0,
        EdwardsPoint::mul_base(&secret),
    );
    let message = [Domain::Member.tag(), &alice.record].concat();
    alice.chain_signature = craft(r, Scalar::ZERO, point, secret, &message);
    let valid = vec![
        good("ZIP-215: a chain signature with R of small order", alice),
        good("a hybrid member", hybrid_alice(kind)),
    ];
    [weak_keys(kind), valid].concat()
}

fn approvals() -> Vec<Case> {
    const ORDER: &str = "fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141";
    let safe = Cluster::new(ChainKind::Ethereum, |_| {});
    let paid = safe.certificate(&payment(ChainAddress([0xab; 20]), None));
    let bad = |name, proof: &Proof, change: fn(&mut Vec<u8>)| {
        let proof = with_first(proof.clone(), |it| change(&mut it.approval));
        case(name, "NOT_PROVEN", proof)
    };
    vec![
        bad("an approval on an abort", &safe.abort(), |it| it.push(1)),
        bad("a missing approval", &paid, Vec::clear),
        bad("an approval with v below 27", &paid, |it| it[64] -= 27),
        bad("an approval with r = 0", &paid, |it| it[..32].fill(0)),
        bad("an approval with a high s", &paid, |it| {
            let mut borrow = false;
            for (byte, order) in it[32..64]
                .iter_mut()
                .zip(hex::decode(ORDER).expect("hex"))
                .rev()
            {
                (*byte, borrow) = order.borrowing_sub(*byte, borrow);
            }
            it[64] = 27 + 28 - it[64];
        }),
    ]
}

/// The node's own ML-DSA signatures are randomised, but vectors must be reproducible.
fn second_half(role: &str, domain: Domain, statement: &[u8]) -> Vec<u8> {
    let key = ml_dsa::ExpandedSigningKey::<MlDsa87>::from_seed(&seed("alice", role).into());
    let signature = key.sign_deterministic(&[domain.tag(), statement].concat(), &[]);
    signature.expect("an empty context").encode().to_vec()
}

fn hybrid_alice(kind: ChainKind) -> SignedMemberRecord {
    let public = |role| {
        let key = key("alice", role).hybrid_from_seed(&seed("alice", role));
        key.expect("a valid seed").public_key().bytes.into()
    };
    let mut alice = member_on(kind, "alice", |bytes| {
        edit(bytes, |it: &mut MemberRecord| {
            it.set_scheme(SignatureScheme::Ed25519MlDsa87);
            (it.vote_key, it.node_key) = (public("vote"), public("node"));
        });
    });
    alice
        .vote_signature
        .extend(second_half("vote", Domain::Member, &alice.record));
    alice
        .node_signature
        .extend(second_half("node", Domain::Member, &alice.record));
    alice
}

fn hybrid() -> Vec<Case> {
    let alice = hybrid_alice(ChainKind::Ledger);
    let stripped = Cluster::new(ChainKind::Ledger, |it| it.members[0] = alice).abort();
    let signed = |change: fn(&mut [u8])| {
        with_first(stripped.clone(), |it| {
            it.signature
                .extend(second_half("node", Domain::Abort, &it.statement));
            change(&mut it.signature);
        })
    };
    vec![
        case("hybrid: both halves are valid", "aborted", signed(|_| {})),
        case(
            "hybrid: a wrong Ed25519 half",
            "NOT_PROVEN",
            signed(|it| it[40] ^= 1),
        ),
        case(
            "hybrid: a wrong ML-DSA half",
            "NOT_PROVEN",
            signed(|it| it[400] ^= 1),
        ),
        case("hybrid: no ML-DSA half", "NOT_PROVEN", stripped),
    ]
}
