//! Builds and checks the value of `quorate vote --pay`, in the notation of the cluster's chain.

use quorate_console::doubts::Intended;
use quorate_protocol::payment::Transfer;
use quorate_protocol::{Rules, TxId, Value};

use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::Out;

/// A payment as the user has typed it.
pub(super) struct Typed<'a> {
    pub(super) tx_id: &'a TxId,
    pub(super) payee: &'a str,
    pub(super) amount: &'a str,
    pub(super) memo: Option<&'a str>,
    pub(super) yes: bool,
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
                false => {
                    failure.hint("only the command `request` takes names from the address book")
                }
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
        out.line(format!("{}  {}", out.bold(tx_id), rules.words(&value)));
        let vote = Intended {
            tx_id,
            value: &value,
            doubt: None,
            simulated: None,
        };
        vote.confirm(client, rules, self.yes, out).await?;
        Ok(bytes.to_vec())
    }
}
