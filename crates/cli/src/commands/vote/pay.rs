//! Builds and checks the value of `quorate vote --pay`, in the notation of the cluster's chain.

use quorate_console::doubts::{Doubt, ask, in_recent_ballots, is_void, simulate};
use quorate_protocol::payment::Transfer;
use quorate_protocol::{Rules, TxId, Value};
use quorate_wire::v1::Ballot;

use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, state_word};

/// A payment as the user has typed it.
pub(super) struct Typed<'a> {
    pub(super) tx_id: &'a TxId,
    pub(super) payee: &'a str,
    pub(super) amount: &'a str,
    pub(super) memo: Option<&'a str>,
    pub(super) yes: bool,
}

fn voted(ballot: &Ballot) -> impl Iterator<Item = Value> {
    ballot
        .tally
        .iter()
        .filter_map(|it| Value::try_from(it.value.as_ref()?).ok())
}

impl Typed<'_> {
    fn value(&self, rules: &Rules) -> Outcome<Value> {
        let (Self { payee, amount, .. }, chain) = (self, rules.settlement());
        let format = chain.payments().ok_or_else(|| {
            let message = format!("this cluster pays {}, and has no assets", chain.place());
            Failure::named("NO_CALLS_HERE", message).hint("vote with --value or --data")
        })?;
        format.address(payee).map_err(|why| {
            let failure = Failure::named("BAD_ADDRESS", format!("--pay {payee:?}: {why}"));
            match format.is_address(payee) {
                true => failure,
                false => failure.hint("only `quorate request` takes names from the address book"),
            }
        })?;
        let mut value = format
            .parse(amount, payee)
            .map_err(|why| Failure::named("BAD_AMOUNT", format!("--amount {amount:?}: {why}")))?;
        if let Some((memo, transfer)) = self
            .memo
            .zip(format.decode(&value).and_then(|it| it.transfer()))
        {
            let encoded = format.check_memo(memo).and_then(|()| {
                format.encode(&Transfer {
                    memo: memo.into(),
                    ..transfer
                })
            });
            value = encoded
                .map_err(|why| Failure::named("BAD_CHAIN_MEMO", format!("--chain-memo: {why}")))?;
        }
        chain
            .check(&value)
            .map_err(|why| Failure::named("NO_PAYLOAD", why))?;
        Ok(value)
    }

    /// Prints the payment, asks the user to confirm any warning, and returns the bytes to vote for.
    pub(super) async fn checked(
        &self,
        client: &Client,
        rules: &Rules,
        out: Out,
    ) -> Outcome<Vec<u8>> {
        let (tx_id, value) = (self.tx_id, self.value(rules)?);
        let Value::Data(bytes) = &value else {
            return Err(Failure::usage("this cluster votes on numbers").hint("use --value"));
        };
        let words = |it: &Value| {
            rules
                .settlement()
                .words(it)
                .unwrap_or_else(|| it.to_string())
        };
        out.line(format!("{}  {}", out.bold(tx_id), words(&value)));
        let ballot = match client.status(tx_id.as_str()).await {
            Err(failure) if failure.exit() == Exit::NotFound => Ballot::default(),
            ballot => ballot?,
        };
        let mut doubts = Vec::new();
        if let Some(other) = voted(&ballot).find(|it| *it != value) {
            let text = format!(
                "{tx_id} has votes to {}, which is not this payment. A vote cannot be changed, and \
                 a trustee that votes against t others is banned",
                words(&other)
            );
            doubts.push(Doubt::new("DISSENT", text));
        }
        let is_same = |it: &Ballot| {
            it.tx_id != tx_id.as_str() && !is_void(it) && voted(it).any(|it| it == value)
        };
        let name = |it: &Ballot| {
            is_same(it).then(|| format!("{} ({})", it.tx_id, state_word(it.state()).0))
        };
        let same = in_recent_ballots(client, name).await?.join(", ");
        if !same.is_empty() {
            let text = format!(
                "the same payment already has votes in {same}. If you vote here too, both can be \
                 paid. Unless you mean a separate payment, follow docs/guides/repeat.md"
            );
            doubts.push(Doubt::new("SAME_CALL", text));
        }
        // A late vote changes nothing, and the development ledger has no simulation.
        if ballot.submission.is_none() && !rules.settlement().is_immediate() {
            doubts.extend(simulate(client, bytes.to_vec(), out).await);
        }
        ask(&doubts, self.yes, out)?;
        Ok(bytes.to_vec())
    }
}
