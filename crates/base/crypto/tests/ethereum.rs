//! Compares chain keys with `proto/vectors/ethereum.json`. ethers made those signatures, and the
//! Safe contracts accepted them.

use quorate_crypto::{Ed25519Verifier, EthereumKey};
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Safe, keccak};
use quorate_protocol::Verifier;
use quorate_protocol::wire::Reservation;
use quorate_protocol::{TxId, Value};
use serde_json::Value as Json;

fn vectors() -> Json {
    serde_json::from_str(include_str!("../../../../proto/vectors/ethereum.json")).unwrap()
}

fn text(json: &Json) -> &str {
    json.as_str().unwrap()
}

fn bytes(json: &Json) -> Vec<u8> {
    let digits = &text(json)[2..];
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn keys(vectors: &Json) -> Vec<EthereumKey> {
    let keys = vectors["keys"].as_array().unwrap().iter();
    keys.map(|key| EthereumKey::from_bytes(&bytes(key).try_into().unwrap()).unwrap())
        .collect()
}

#[test]
fn every_key_has_the_address_that_ethers_gives_it() {
    let vectors = vectors();
    let owners = vectors["owners"].as_array().unwrap();
    for (key, owner) in keys(&vectors).iter().zip(owners) {
        assert_eq!(key.address().to_string(), text(owner));
        assert_eq!(format!("{key:?}"), format!("EthereumKey({})", text(owner)));
    }
}

#[test]
fn approvals_are_those_that_the_safe_took() {
    let vectors = vectors();
    let account: ChainAddress = text(&vectors["account"]).parse().unwrap();
    let keys = keys(&vectors);
    for payment in vectors["payments"].as_array().unwrap() {
        let safe = Safe {
            chain_id: 31337,
            account,
            call_gas: payment["call_gas"].as_u64().unwrap(),
            template: None,
            adopted_at: None,
        };
        let again = text(&payment["again"]);
        let call = Call {
            to: text(&payment["to"]).parse().unwrap(),
            amount: Amount(text(&payment["amount"]).parse().unwrap()),
            data: bytes(&payment["data"]),
            again: (!again.is_empty()).then(|| TxId::new(again).unwrap()),
        };
        let tx_id = TxId::new(text(&payment["tx_id"])).unwrap();
        let value = Value::data(&call.to_value()).unwrap();
        let message = safe.message(&safe.payment(
            &Reservation {
                account: account.to_lower(),
                nonce: payment["nonce"].as_u64().unwrap(),
                payload: safe.payload(&tx_id, &value).unwrap(),
            },
            &[],
        ));
        assert_eq!(keccak(&[&message]).to_vec(), bytes(&payment["hash"]));
        let mut signers = 0;
        for approval in bytes(&payment["approvals"]).chunks(65) {
            // RFC 6979 leaves the signer no choice.
            let key = keys.iter().find(|key| key.sign(&message) == approval);
            let address = key.expect("one of the owners").address();
            assert!(Ed25519Verifier.approves(&address, &message, approval));
            signers += 1;
        }
        assert_eq!(signers, 3);
    }
}

#[test]
fn a_secret_is_between_zero_and_the_order() {
    let order = "0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141";
    let mut secret: [u8; 32] = bytes(&Json::from(order)).try_into().unwrap();
    assert!(EthereumKey::from_bytes(&[0; 32]).is_none());
    assert!(EthereumKey::from_bytes(&secret).is_none());
    secret[31] -= 1;
    assert!(EthereumKey::from_bytes(&secret).is_some());
    let [one, other] = [(); 2].map(|()| EthereumKey::generate().unwrap().address());
    assert_ne!(one, other);
}
