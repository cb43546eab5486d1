//! Describes and checks payments, in the same way for every origin.
//!
//! `item` reads what a client gives, `book` decodes it into movements, and `facts` adds what the
//! replicated log says. [`assess::assess`] then runs the checks: `examine` asks the chain, and
//! `duplicates`, `totals` and `limits` compare the payment with those from `known`. `review`, `screen`
//! and the services only choose a purpose, and look the response up in [`quorate_invoice::Finding`].
//! `funds` reads the balances that votes wait for, and `simulations` repeats the simulations that
//! votes and automatic approvals wait for.
//! `destinations` verifies the account of proposed rules, `forecast` finds their consequences, and
//! `old_addresses` reports what they have left behind. `index`, `blocks` and `sums` serve searches.

pub(crate) mod assess;
mod assets;
pub(crate) mod blocks;
pub(crate) mod book;
mod calls;
pub(crate) mod decimals;
pub(crate) mod destinations;
mod doubts;
mod duplicates;
mod examine;
pub(crate) mod facts;
pub(crate) mod forecast;
pub(crate) mod funds;
pub(crate) mod index;
pub(crate) mod item;
mod known;
pub(crate) mod limits;
pub(crate) mod notifier;
pub(crate) mod old_addresses;
pub(crate) mod outcome;
pub(crate) mod prefix;
mod recent;
pub(crate) mod recorder;
pub(crate) mod resolve;
pub(crate) mod review;
mod screen;
pub(crate) mod simulations;
mod stopped;
pub(crate) mod sums;
mod totals;
mod uses;
pub(crate) mod view;

use std::sync::Arc;
use std::time::Duration;

use quorate_chain::{Chain, ChainError, TroubleKind};
use quorate_engine::Engine;
use quorate_protocol::NodeId;

use self::book::{AddressBook, Book};
use crate::monitoring::payments::PaymentReports;
use crate::record::claims::Claims;
use crate::record::feed::Feed;
use crate::record::journal::SharedJournal;
use crate::record::replica::Replica;
use crate::shared::clock::Clock;
use crate::shared::mailbox::Mailbox;
use crate::shared::rules::InForce;
use crate::shared::status::{ApiError, in_time};

/// The most items in one call.
pub(crate) const MOST_ITEMS: usize = 1_000;

/// How many questions one call puts to the chain at once.
pub(crate) const AT_ONCE: usize = 8;

/// The chain's answer to a question, or why there was none within `limit`.
pub(crate) async fn answer_within<T>(
    limit: Duration,
    question: impl Future<Output = Result<T, ChainError>>,
) -> Result<T, String> {
    match tokio::time::timeout(limit, question).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no endpoint answered within {} s", limit.as_secs())),
    }
}

/// Everything that the checks read.
pub(crate) struct Assessor {
    pub(crate) own: NodeId,
    /// The account's name, if the trustee runs several.
    pub(crate) account_name: Option<String>,
    pub(crate) rules: InForce,
    pub(crate) clock: Clock,
    pub(crate) mailbox: Mailbox,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) claims: Option<Arc<Claims>>,
    pub(crate) disks: Arc<crate::shared::disk::Disks>,
    pub(crate) runs: Arc<crate::record::runs::Runs>,
    pub(crate) journal: SharedJournal,
    pub(crate) feed: Arc<Feed>,
    pub(crate) kept: Arc<Replica>,
    pub(crate) chain: Arc<dyn Chain>,
    pub(crate) reports: Arc<PaymentReports>,
    pub(crate) decimals: decimals::KnownDecimals,
    pub(crate) recent: recent::Recent,
    pub(crate) index: index::Index,
    pub(crate) blocks: blocks::Blocks,
}

impl Assessor {
    pub(crate) async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        Ok(in_time(self.mailbox.look(|engine, _| look(engine))).await??)
    }

    /// Why no new payment may get a nonce. Operators would have to give each one up before new
    /// rules could name another starting point.
    pub(crate) fn account_refusal(&self) -> Option<String> {
        self.rules.get().settlement().attempts()?;
        let mut troubles = self.chain.report()?.troubles.into_iter();
        let wrong = troubles.find(|trouble| trouble.kind == TroubleKind::AccountWrong)?;
        Some(format!(
            "the account takes no new payments: {}",
            wrong.detail
        ))
    }

    pub(crate) fn address_book(&self) -> Result<Arc<Book>, ApiError> {
        self.book.current().map_err(|why| ApiError::NotPossible {
            reason: quorate_invoice::Finding::BadAddressBook.reason(),
            why: format!(
                "{why}. The node's operator must correct the file. Your approvals \
                 still count until then, but you can pause, or decline a request by its id"
            ),
        })
    }
}
