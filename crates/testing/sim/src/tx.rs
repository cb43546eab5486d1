//! The short names, such as `tx-3`, by which a plan refers to transactions.

use quorate_protocol::TxId;

/// The number of a ballot in its plan; its transaction is `tx-` and the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tx(pub u32);

impl Tx {
    /// The ballot that is voted on when everything else has ended.
    pub const LAST: Self = Self(999);

    /// From here on the numbers are of ballots on rules.
    const RULES: u32 = 1 << 31;

    /// The ballot on rules that has this id.
    pub(crate) fn of_rules(tx_id: &TxId) -> Option<Self> {
        let (epoch, attempt) = tx_id.rules_change()?;
        Some(Self(
            Self::RULES + u32::try_from(epoch << 16 | attempt).ok()?,
        ))
    }

    /// The transaction's id.
    pub fn id(self) -> TxId {
        if let Some(rest) = self.0.checked_sub(Self::RULES) {
            return TxId::rules((rest >> 16).into(), (rest & 0xffff).into());
        }
        quorate_testkit::tx(&format!("tx-{}", self.0))
    }
}
