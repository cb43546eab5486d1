//! Tests addresses, amounts and the size of an account.

use bitcoin::{Address, Network, ScriptBuf};
use proptest::prelude::*;
use quorate_bitcoin_rules::{Payments, btc};
use quorate_protocol::payment::PaymentFormat as _;
use quorate_testkit::{Cluster, Options};

proptest! {
    #[test]
    fn every_kind_of_payee_is_read_back(hash: [u8; 32], kind in 0..5_usize, satoshis in 546..=2_100_000_000_000_000_u64) {
        let parts: [[&[u8]; 3]; 5] = [
            [&[0x76, 0xa9, 20], &hash[..20], &[0x88, 0xac]],
            [&[0xa9, 20], &hash[..20], &[0x87]],
            [&[0, 20], &hash[..20], &[]],
            [&[0, 32], &hash, &[]],
            [&[0x51, 32], &hash, &[]],
        ];
        let address = Address::from_script(&ScriptBuf::from(parts[kind].concat()), Network::Bitcoin).unwrap();
        let format = Payments::on("bitcoin").unwrap();
        // The alternate form is the upper case of QR codes.
        prop_assert!(format.is_address(&format!("{address:#}")), "{}", address);
        let value = format.parse(&btc(satoshis), &format!(" {address:#} ")).unwrap();
        let read = format.decode(&value).unwrap().transfer().unwrap();
        prop_assert_eq!((read.payee.to_string(), read.units), (address.to_string(), satoshis.into()));
        prop_assert_eq!(Payments::on("signet").unwrap().decode(&value), None);
    }
}

/// The addresses are from BIP 173 and BIP 350.
#[test]
fn what_cannot_be_paid_is_refused_by_name() {
    let good = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
    for (amount, payee, cause) in [
        (
            "1 BTC",
            "tb1qw508d6qejxtdg4y5r3zarvary0c5xw7kxpjzsx",
            "another network (testnet4 or signet)",
        ),
        (
            "1 BTC",
            "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t5",
            "checksum",
        ),
        ("1 BTC", "bc1zw508d6qejxtdg4y5r3zarvaryvaxxpcs", "P2TR"),
        ("1 BTC", "0x00", "Ethereum"),
        ("1 BTC", &good.replace('w', "W"), "upper and lower case"),
        ("545 sat", good, "dust"),
        ("21000001 BTC", good, "21 million"),
        ("0.000000001 BTC", good, "8 decimals"),
        ("1", good, "unit"),
    ] {
        let why = Payments::on("bitcoin")
            .unwrap()
            .parse(amount, payee)
            .unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
    let why = Cluster::try_with(21, 15, Options::default().bitcoin())
        .err()
        .unwrap();
    assert!(why.to_string().contains("at most 20 members"), "{why}");
}
