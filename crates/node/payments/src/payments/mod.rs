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
//! `details` stores what the chain shows of confirmed payments.
//! `resolve` and `refund` say whether an id will be paid.

pub mod assess;
mod assets;
pub(crate) mod blocks;
pub mod book;
mod calls;
pub(crate) mod decimals;
pub(crate) mod destinations;
pub mod details;
mod doubts;
mod duplicates;
mod examine;
pub mod facts;
pub mod forecast;
pub(crate) mod funds;
pub mod index;
pub mod item;
mod known;
pub mod limits;
pub(crate) mod notifier;
pub mod old_addresses;
pub(crate) mod outcome;
pub mod prefix;
mod recent;
pub(crate) mod recorder;
mod refund;
pub mod resolve;
pub mod review;
mod screen;
pub mod series;
pub mod signed;
pub(crate) mod simulations;
mod stopped;
pub mod sums;
mod totals;
mod uses;
pub mod view;
pub(crate) mod wallets;

use std::sync::Arc;
use std::time::Duration;

use quorate_chain::{Chain, ChainError, TroubleKind};
use quorate_engine::Engine;
use quorate_node_common::monitoring::payments::PaymentReports;
use quorate_node_common::shared::clock::Clock;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_node_common::shared::rules::InForce;
use quorate_node_common::shared::status::{ApiError, in_time};
use quorate_node_driver::record::claims::Claims;
use quorate_node_driver::record::feed::Feed;
use quorate_node_driver::record::journal::SharedJournal;
use quorate_node_driver::record::replica::Replica;
use quorate_protocol::NodeId;

use self::book::{AddressBook, Book};

/// The most items in one call.
pub const MOST_ITEMS: usize = 1_000;

/// How many questions one call puts to the chain at once.
pub const AT_ONCE: usize = 8;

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
pub struct Assessor {
    /// The trustee that this node acts for.
    pub own: NodeId,
    /// The account's name, if the trustee runs several.
    pub(crate) account_name: Option<String>,
    /// The latest rules.
    pub rules: InForce,
    pub(crate) clock: Clock,
    pub(crate) mailbox: Mailbox,
    /// The trustee's names for payees and tokens.
    pub book: Arc<AddressBook>,
    /// The ids that the trustee's accounts have claimed, if it runs several.
    pub claims: Option<Arc<Claims>>,
    pub(crate) disks: Arc<quorate_node_common::shared::disk::Disks>,
    /// The names and makers of payment runs.
    pub runs: Arc<quorate_node_driver::record::runs::Runs>,
    pub(crate) journal: SharedJournal,
    /// The entries that the engine has applied.
    pub feed: Arc<Feed>,
    /// The node's own copy of those entries, with the search index.
    pub kept: Arc<Replica>,
    /// The chain, which is asked for balances and simulations.
    pub chain: Arc<dyn Chain>,
    /// A fault for tests. The node finds nothing against any new rules or account.
    pub(crate) skips_destinations: bool,
    /// Says why payments wait, and takes the reports of these checks.
    pub reports: Arc<PaymentReports>,
    pub(crate) decimals: decimals::KnownDecimals,
    pub(crate) recent: recent::Recent,
    pub(crate) index: index::Index,
    pub(crate) paid_names: wallets::PaidNames,
    /// Adds block times and transaction hashes to the search index.
    pub blocks: blocks::Blocks,
}

impl Assessor {
    /// Runs a read-only query on the engine, within the time of a call.
    pub async fn look<T: Send + 'static>(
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

    /// The address book, or an error that says how to correct it.
    pub fn address_book(&self) -> Result<Arc<Book>, ApiError> {
        self.book.current().map_err(|why| ApiError::NotPossible {
            reason: quorate_invoice::Finding::BadAddressBook.reason(),
            why: format!(
                "{why}. The node's operator must correct the file. Your approvals \
                 still count until then, but you can pause, or decline a request by its id"
            ),
        })
    }
}
