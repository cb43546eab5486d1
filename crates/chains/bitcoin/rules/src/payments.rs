//! Reads and writes Bitcoin's addresses, amounts and payments.

use bitcoin::address::NetworkUnchecked;
use bitcoin::{Amount, Network, Script, ScriptBuf, TxOut};
use prost::Message as _;
use quorate_protocol::Value;
use quorate_protocol::multisig::read_value;
use quorate_protocol::payment::{Action, Address, Denomination, PaymentFormat, Transfer};
use quorate_protocol::wire::BitcoinPayment;

/// The least amount that nodes relay to every kind of address. One smaller output would block all
/// payments that share its transaction.
pub const DUST: u64 = 546;

const NETWORKS: [(&str, Network); 4] = [
    ("bitcoin", Network::Bitcoin),
    ("testnet4", Network::Testnet4),
    ("signet", Network::Signet),
    ("regtest", Network::Regtest),
];

/// The network with this `chain_id`.
pub fn network_of(chain_id: &str) -> Option<Network> {
    Some(NETWORKS.iter().find(|(name, _)| *name == chain_id)?.1)
}

/// An amount such as "0.05 BTC". It is part of stored texts, so it must not change.
pub fn btc(satoshis: u64) -> String {
    let digits = format!("{}.{:08}", satoshis / 100_000_000, satoshis % 100_000_000);
    format!("{} BTC", digits.trim_end_matches('0').trim_end_matches('.'))
}

/// The notation of one network.
#[derive(Clone, Debug)]
pub struct Payments {
    name: &'static str,
    network: Network,
}

fn check_script(it: &Script) -> Result<(), String> {
    match it.is_p2pkh() || it.is_p2sh() || it.is_p2wpkh() || it.is_p2wsh() || it.is_p2tr() {
        true => Ok(()),
        false => Err("only P2PKH, P2SH, P2WPKH, P2WSH and P2TR addresses can be paid".into()),
    }
}

/// Describes a payment on any network.
pub(crate) fn words(value: &Value) -> Option<String> {
    let payment: BitcoinPayment = read_value(value)?;
    let payee = Payments::on(&payment.network)?.decode(value)?.payee?;
    Some(format!("pay {} to {payee}", btc(payment.satoshis)))
}

impl Payments {
    /// The notation of the network with this `chain_id`.
    pub fn on(chain_id: &str) -> Option<Self> {
        let (name, network) = NETWORKS.into_iter().find(|(name, _)| *name == chain_id)?;
        Some(Self { name, network })
    }

    /// Reads an address that can be paid on this network. An error is a human-readable reason.
    pub fn payee(&self, text: &str) -> Result<bitcoin::Address, String> {
        let text = text.trim();
        let Ok(address) = text.parse::<bitcoin::Address<NetworkUnchecked>>() else {
            let has = |test: fn(char) -> bool| text.chars().any(test);
            let lower = text.to_ascii_lowercase();
            return Err(match () {
                () if lower.starts_with("0x") => "this is an Ethereum address, but the cluster pays on Bitcoin",
                () if lower.starts_with("bitcoin:") => "this is a payment link: use only the address after \"bitcoin:\"",
                () if !self.is_address(text) || has(|it| !it.is_ascii_alphanumeric()) => "this is not a Bitcoin address",
                () if lower.parse::<bitcoin::Address<NetworkUnchecked>>().is_ok() => "the address mixes upper and lower case, which its format forbids: copy it again",
                () => "the address has a typing error, because its checksum does not match: copy it again",
            }.into());
        };
        let fits = NETWORKS
            .iter()
            .filter(|it| address.is_valid_for_network(it.1));
        let others = Vec::from_iter(fits.map(|it| it.0)).join(" or ");
        let address = address.require_network(self.network).map_err(|_| {
            format!(
                "the address is for another network ({others}), but the cluster pays on the \
                 network \"{}\"",
                self.name
            )
        })?;
        check_script(&address.script_pubkey())?;
        Ok(address)
    }

    /// The output that a value asks for. An error is a human-readable reason.
    pub fn output(&self, value: &Value) -> Result<TxOut, String> {
        let payment: BitcoinPayment = read_value(value)
            .ok_or("this cluster pays only bitcoin: name a payee and an amount")?;
        let script_pubkey = ScriptBuf::from(payment.script);
        let value = Amount::from_sat(payment.satoshis);
        check_script(&script_pubkey)?;
        if payment.network != self.name {
            return Err(format!(
                "the payment is not for the network \"{}\"",
                self.name
            ));
        }
        if payment.satoshis < DUST {
            let amount = btc(payment.satoshis);
            let least = btc(DUST);
            return Err(format!(
                "{amount} is dust, which Bitcoin does not relay: pay at least {least} ({DUST} sat)"
            ));
        }
        if value > Amount::MAX_MONEY {
            return Err("the amount is more than the 21 million BTC that can exist".into());
        }
        Ok(TxOut {
            value,
            script_pubkey,
        })
    }
}

impl PaymentFormat for Payments {
    fn assets(&self) -> Vec<Denomination> {
        let unit = |symbol: &str, alias, decimals| Denomination {
            symbol: symbol.into(),
            alias: Some(alias),
            token: None,
            decimals,
        };
        vec![unit("BTC", "bitcoin", 8), unit("sat", "sats", 0)]
    }

    fn has_checksums(&self) -> bool {
        true
    }

    fn is_address(&self, text: &str) -> bool {
        let lower = text.to_ascii_lowercase();
        let is_base58 = text.len() >= 26
            && text.starts_with(['1', '2', '3', 'm', 'n'])
            && text.chars().all(|it| it.is_ascii_alphanumeric());
        is_base58
            || ["bc1", "tb1", "bcrt1", "bitcoin:", "0x"]
                .iter()
                .any(|it| lower.starts_with(it))
    }

    fn address(&self, text: &str) -> Result<Address, String> {
        Ok(Address::canonical(&self.payee(text)?.to_string()))
    }

    fn encode(&self, transfer: &Transfer) -> Result<Value, String> {
        if transfer.token.is_some() {
            return Err("Bitcoin has no tokens".into());
        }
        let payment = BitcoinPayment {
            script: self.payee(transfer.payee.as_str())?.script_pubkey().into(),
            satoshis: transfer.units.try_into().unwrap_or(u64::MAX),
            network: self.name.into(),
        };
        let value = Value::data(&payment.encode_to_vec()).map_err(|it| it.to_string())?;
        self.output(&value).map(|_| value)
    }

    fn parse(&self, amount: &str, payee: &str) -> Result<Value, String> {
        let amount: Amount = amount.trim().parse().map_err(|_| "write the amount with its unit and at most 8 decimals, as in \"0.05 BTC\" or \"5000 sat\"")?;
        self.encode(&Transfer {
            payee: self.address(payee)?,
            token: None,
            units: amount.to_sat().into(),
            memo: String::new(),
        })
    }

    fn decode(&self, value: &Value) -> Option<Action> {
        let output = self.output(value).ok()?;
        let payee = bitcoin::Address::from_script(&output.script_pubkey, self.network).ok()?;
        let transfer = Transfer {
            payee: Address::canonical(&payee.to_string()),
            token: None,
            units: output.value.to_sat().into(),
            memo: String::new(),
        };
        Some(transfer.into())
    }
}
