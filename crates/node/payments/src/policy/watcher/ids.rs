//! Derives a payment's id from an event. All trustees derive the same id, so it is paid once.

use quorate_chain::source::SourceEvent;
use quorate_protocol::TxId;

#[derive(Clone)]
pub(in crate::policy) struct Ids {
    pub(in crate::policy) chain_id: u64,
    pub(in crate::policy) prefix: String,
    pub(in crate::policy) from_block: u64,
}

impl Ids {
    /// The hash of the transaction that an id names.
    pub(super) fn transaction(&self, tx_id: &TxId) -> Option<[u8; 32]> {
        let (digits, _) = tx_id.as_str().strip_prefix(&self.prefix)?.split_once(':')?;
        hex::decode(digits).ok()?.try_into().ok()
    }

    /// The id of an event, unless the event is not one that is paid.
    pub(super) fn id(&self, event: &SourceEvent) -> Option<TxId> {
        let is_wanted = event.block >= self.from_block && event.is_selected;
        let id = format!(
            "{}{}:{}",
            self.prefix,
            hex::encode(event.transaction),
            event.position
        );
        TxId::new(&id).ok().filter(|_| is_wanted)
    }
}
