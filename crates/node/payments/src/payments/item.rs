//! Reads what a client wants to request or review, and encodes it with the address book.

use std::sync::Arc;

use quorate_chain::contracts::OwnFile;
use quorate_engine::replacements::{failed_value, successor};
use quorate_invoice::warning::item_error;
use quorate_invoice::{Finding, amount, id, quoted};
use quorate_protocol::ids::NameError;
use quorate_protocol::message::Message;
use quorate_protocol::payment::Action;
use quorate_protocol::request::{Request, RequestError};
use quorate_protocol::statement::{RequestBody, check_memo};
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{Attachment, Choice, ItemError, RequestAct, RequestItem, Warning};
use quorate_protocol::{Rules, TxId, Value, compose, reasons};

use super::calls;
use super::facts::Viewer;

/// An item that could be read.
#[derive(Clone)]
pub struct Item {
    /// The payment's id.
    pub tx_id: TxId,
    /// The value that trustees would sign.
    pub value: Value,
    /// The calls of a batch, and the functions that the requester names.
    pub attachment: Option<Arc<Attachment>>,
    /// Why it may have been meant otherwise than it was read.
    pub(crate) doubts: Vec<Warning>,
    /// What its Transaction Builder file says beside the calls.
    pub(crate) file: Option<Arc<OwnFile>>,
}

impl Item {
    /// An item about which nothing is in doubt.
    pub fn new(tx_id: TxId, value: Value, attachment: Option<Arc<Attachment>>) -> Self {
        Self {
            tx_id,
            value,
            attachment,
            doubts: Vec::new(),
            file: None,
        }
    }

    /// The item that a request in the replicated log asks for.
    pub fn of_request(tx_id: &TxId, request: &Request) -> Self {
        Self::new(
            tx_id.clone(),
            request.value.clone(),
            request.attachment.clone(),
        )
    }

    /// What the item does, as a policy sees it.
    pub fn action(&self, rules: &Rules) -> Action {
        let mut action = rules.action(&self.tx_id, &self.value);
        rules.add_calls(&mut action, self.attachment.as_deref());
        action
    }

    /// The statement that requests it.
    pub fn request(&self, expires_ms: u64) -> RequestBody {
        let (tx_id, value) = (self.tx_id.clone(), self.value.clone());
        RequestBody {
            attachment: self.attachment.clone(),
            ..RequestBody::new(RequestAct::Request, tx_id, value, expires_ms)
        }
    }
}

pub(crate) fn busy() -> ItemError {
    item_error(
        "tx_id",
        "UNAVAILABLE",
        "the node is busy or stopping: try again",
    )
}

/// The replicated log's refusal of a statement, as the error of an item.
pub fn refused_by_log(field: &str, error: &RequestError, account: Option<&str>) -> ItemError {
    item_error(field, error.reason(), error.message(account))
}

/// Reads an id as a person has typed it.
pub fn read_id(text: &str) -> Result<TxId, ItemError> {
    TxId::new(&id::typed(text)).map_err(|error| {
        // A typed id may also have slashes, and the pages call it a reference.
        let allowed = "may contain only the letters A to Z, digits and the signs . _ : - /";
        let rule = match error {
            NameError::Length { max, len, .. } => {
                format!("must be 1 to {max} characters long, not {len}")
            }
            NameError::Character { found: ' ', .. } => format!("{allowed}, and no spaces"),
            NameError::Character { found, .. } => format!("{allowed}, not {found:?}"),
        };
        let message = format!("{} is not a valid id or reference: it {rule}", quoted(text));
        item_error("tx_id", "BAD_ID", message)
    })
}

/// The item that replaces a FAILED payment.
async fn replacement(viewer: &Viewer<'_>, failed: TxId) -> Result<Item, ItemError> {
    let refuse = |reason, why: &str| {
        let message = compose!(
            why,
            ": ",
            Message::lookup(&failed, viewer.account()),
            " says whether and how to repeat it"
        );
        item_error("tx_id", reason, message)
    };
    if viewer.rules.settlement().attempts().is_none() {
        return Err(refuse(
            "NOT_REPLACEABLE",
            "a payment cannot be replaced on this chain",
        ));
    }
    let id = failed.user_id();
    let value = viewer
        .node
        .look(move |it| failed_value(it.state(), &id))
        .await;
    let value = value.map_err(|_| busy())?;
    let not_failed = || {
        refuse(
            reasons::NOT_FAILED,
            &format!("{failed} is not a payment that has FAILED on the chain"),
        )
    };
    let value = value.ok_or_else(not_failed)?;
    Ok(Item::new(read_id(&successor(&failed))?, value, None))
}

/// Encodes what a client has given, with the trustee's address book.
pub async fn read_item(viewer: &Viewer<'_>, item: &RequestItem) -> Result<Item, ItemError> {
    let tx_id = read_id(match &item.what {
        Some(What::Replace(failed)) => failed,
        _ => &item.tx_id,
    })?;
    check_memo(&item.memo).map_err(|why| item_error("memo", "BAD_MEMO", why))?;
    let (mut doubt, mut attachment) = (None, None);
    let exact =
        |value| Value::try_from(value).map_err(|error| item_error("value", "BAD_VALUE", error));
    let value = match &item.what {
        Some(What::Order(order)) => {
            doubt = amount::doubt(&order.amount).map(|it| Finding::AmbiguousAmount.warning(it));
            viewer.book.encode(&viewer.rules, order)?
        }
        Some(What::Value(value)) => {
            let value = exact(value)?;
            attachment = calls::attachment_of(viewer, &tx_id, &value).await?;
            value
        }
        Some(What::Attached(it)) => {
            attachment = it.attachment.clone().map(Arc::new);
            exact(it.value.as_ref().unwrap_or(&Choice { kind: None }))?
        }
        Some(What::Calls(order)) => return calls::item(viewer, tx_id, order).await,
        Some(What::Replace(_)) if item.tx_id.is_empty() => return replacement(viewer, tx_id).await,
        Some(What::Replace(_)) => {
            let why = "the id of a replacement is derived, so leave tx_id empty";
            return Err(item_error("tx_id", "BAD_ID", why));
        }
        None => {
            return Err(item_error(
                "value",
                "BAD_VALUE",
                "give a value or a payment",
            ));
        }
    };
    if let Some(attachment) = &attachment {
        // A review must never describe other calls than the value names.
        let checked = viewer.rules.check_calls(&value, &attachment.calls);
        checked.map_err(|why| item_error("value", "BAD_CALLS", why))?;
    }
    Ok(Item {
        tx_id,
        value,
        attachment,
        doubts: Vec::from_iter(doubt),
        file: None,
    })
}
