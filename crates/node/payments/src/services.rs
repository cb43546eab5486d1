//! Puts the checks of payments, the policy and the people together, and starts their tasks.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::FutureExt as _;
use quorate_chain::StartChecks;
use quorate_engine::LoadedPolicy;
use quorate_node_common::config::PolicyFile;
use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::notify::Webhook;
use quorate_node_common::shared::pages::PagesUrl;
use quorate_node_driver::record::journal::JournalError;
use quorate_node_driver::storage::Storage;
use quorate_tasks::{Task, spawn};
use tokio::sync::watch;

use crate::payments::Assessor;
use crate::payments::book::AddressBook;
use crate::payments::destinations::Destinations;
use crate::payments::forecast::Forecasts;
use crate::payments::funds::Funds;
use crate::payments::notifier::Notifier;
use crate::payments::old_addresses::OldAddresses;
use crate::payments::recorder::Recorder;
use crate::people::People;
use crate::policy::loader::PolicyLoader;
use crate::policy::oversight::Oversight;
use crate::policy::payees::Payees;
use crate::policy::program::ProgramContext;

/// What the services are made from.
pub struct ServiceParts {
    /// The file with the trustee's names for payees and tokens.
    pub address_book: PathBuf,
    /// The file with the trustee's policy.
    pub policy: PolicyFile,
    /// The trustee's people.
    pub people: People,
    /// The address at which people open the pages.
    pub pages_url: Option<PagesUrl>,
    /// The notification channel.
    pub webhook: Option<Webhook>,
    /// Verifies the account of proposed rules.
    pub starts: StartChecks,
    /// Whether the node holds the vote key.
    pub signs_votes: bool,
}

/// Everything that knows about payments, payees and people.
#[derive(Clone)]
pub struct Services {
    /// Describes and checks payments.
    pub assessor: Arc<Assessor>,
    /// Verifies the account of proposed rules.
    pub destinations: Destinations,
    /// Finds the consequences of proposed rules.
    pub forecasts: Arc<Forecasts>,
    /// Reports money at earlier addresses.
    pub old_addresses: Arc<OldAddresses>,
    /// The trustee's people.
    pub people: Arc<People>,
    /// Lets people add payees.
    pub payees: Arc<Payees>,
    /// Reports what the policy has done.
    pub oversight: Arc<Oversight>,
    /// The notification channel.
    pub webhook: Option<Arc<Webhook>>,
    /// Why notifications are delayed, if they are.
    pub notify_trouble: watch::Sender<Option<String>>,
    /// Why the view `payment_outcomes` is out of date, if it is.
    pub outcomes_trouble: watch::Sender<Option<String>>,
}

impl Services {
    /// Starts the services, and returns them with the policy that the engine must start with. Their
    /// tasks wait until the driver runs.
    ///
    /// # Errors
    /// [`JournalError`] if the payees in the journal cannot be read.
    pub async fn start(
        node: &NodeContext,
        storage: &Storage,
        parts: ServiceParts,
    ) -> Result<(Self, LoadedPolicy), JournalError> {
        let assessor = Arc::new(assessor(node, storage, parts.address_book).await?);
        let webhook = parts.webhook.map(Arc::new);
        let people = Arc::new(parts.people);
        let oversight = Arc::new(Oversight {
            path: parts.policy.path.clone(),
            meter: node.meter.clone(),
            alerts: node.alerts.clone(),
            record: storage.requests.clone(),
            notices: Default::default(),
            has_channel: webhook.is_some(),
            state: Default::default(),
        });
        let context = ProgramContext {
            node: node.clone(),
            assessor: assessor.clone(),
            oversight: oversight.clone(),
        };
        let services = Self {
            forecasts: Forecasts::new(assessor.clone(), storage.switch.clone()).into(),
            old_addresses: OldAddresses::open(assessor.clone(), &node.data_dir).into(),
            destinations: Destinations {
                assessor: assessor.clone(),
                starts: parts.starts,
            },
            payees: Arc::new(Payees {
                context: context.clone(),
                people: people.clone(),
                webhook: webhook.clone(),
                account: node.account_name.clone(),
                changed: Default::default(),
                signing: Default::default(),
            }),
            assessor,
            people,
            oversight,
            webhook: webhook.clone(),
            notify_trouble: watch::Sender::new(None),
            outcomes_trouble: watch::Sender::new(None),
        };
        if let Some(webhook) = webhook {
            let account_name = node.account_name.as_deref();
            let notifier = Notifier {
                webhook,
                pages: parts.pages_url.map(|url| url.of_account(account_name)),
                notices: services.oversight.notices.clone(),
                node: services.assessor.clone(),
                signs_votes: parts.signs_votes,
                data_dir: node.data_dir.clone(),
                engine_status: node.engine_status.clone(),
                trouble: services.notify_trouble.clone(),
                old_ids_until: 0,
            };
            // Notices are kept only while somebody listens, and a restart must not lose any.
            let listener = notifier.notices.listen();
            let notify = move |notifier: Notifier| notifier.run(listener.clone());
            spawn("notifications", Task::restarted(&notifier, notify));
        }
        let policy = PolicyLoader::start(parts.policy, storage.journal.clone(), context).await;
        services.start_checks(node);
        services.start_upkeep(node, storage);
        Ok((services, policy))
    }

    /// Starts the checks without whose reports the engine withholds a signature.
    fn start_checks(&self, node: &NodeContext) {
        let rules = node.rules.get();
        let status = node.engine_status.clone();
        let screen = move |assessor: Arc<Assessor>| assessor.keep_screening(status.clone());
        spawn("screening", Task::restarted(&self.assessor, screen));

        let status = node.engine_status.clone();
        let forecast = move |forecasts: Arc<Forecasts>| forecasts.run(status.clone());
        spawn(
            "forecast of rules",
            Task::restarted(&self.forecasts, forecast),
        );

        if rules.settlement().attempts().is_some() {
            let status = node.engine_status.clone();
            let verify = move |destinations: Destinations| destinations.run(status.clone());
            spawn(
                "check of new accounts",
                Task::restarted(&self.destinations, verify),
            );
        }
        if rules.settlement().payments().is_some() {
            let funds = Funds {
                engine_status: node.engine_status.clone(),
                assessor: self.assessor.clone(),
            };
            spawn("check of funds", Task::restarted(&funds, Funds::run));
        }
    }

    /// Starts the tasks that keep reports, the search index, people and payees up to date.
    fn start_upkeep(&self, node: &NodeContext, storage: &Storage) {
        let recorder = Recorder {
            node: self.assessor.clone(),
            audit: storage.audit.clone(),
            engine_status: node.engine_status.clone(),
            trouble: self.outcomes_trouble.clone(),
        };
        spawn(
            "audit of outcomes",
            Task::restarted(&recorder, Recorder::run),
        );
        spawn(
            "search index",
            Task::restarted(&self.assessor, Assessor::keep_indexing),
        );
        // The development ledger is a local file, which drops nothing.
        if node.chain.report().is_some() {
            let status = node.engine_status.clone();
            let keep = move |assessor: Arc<Assessor>| assessor.keep_details(status.clone());
            spawn("details of payments", Task::restarted(&self.assessor, keep));
        }

        let report = |services: Self| {
            services
                .oversight
                .run(services.assessor.mailbox.clone(), services.people)
        };
        spawn("policy reports", Task::restarted(self, report));

        if node.rules.get().settlement().attempts().is_some() {
            let status = node.engine_status.clone();
            let read = move |addresses: Arc<OldAddresses>| addresses.run(status.clone());
            spawn("old addresses", Task::restarted(&self.old_addresses, read));
        }
        if node.account_name.is_some() {
            spawn(
                "people of other accounts",
                Task::restarted(&self.people, People::follow),
            );
        }

        let audit = storage.audit.clone();
        let advance = move |payees: Arc<Payees>| {
            // Delays run only while the server accepts a stop.
            let stopping = payees.context.node.stopping.clone();
            stopping
                .run_until_cancelled_owned(payees.run(audit.clone()))
                .map(drop)
        };
        spawn("new payees", Task::restarted(&self.payees, advance));
    }
}

async fn assessor(
    node: &NodeContext,
    storage: &Storage,
    address_book: PathBuf,
) -> Result<Assessor, JournalError> {
    let book = AddressBook::new(
        address_book,
        quorate_chains::payment_format(Some(&node.rules.get())),
        storage.journal.run(|journal| journal.payees()).await?,
    );
    book.follow(storage.journal.run(|journal| journal.proposals()).await?);
    Ok(Assessor {
        own: node.node_id.clone(),
        account_name: node.account_name.clone(),
        rules: node.rules.clone(),
        clock: node.clock,
        mailbox: node.mailbox.clone(),
        chain: node.chain.clone(),
        skips_destinations: node.faults.skips_destinations,
        reports: node.reports.clone(),
        disks: node.disks.clone(),
        book: Arc::new(book),
        claims: storage.claims.clone(),
        runs: storage.runs.clone(),
        journal: storage.journal.clone(),
        feed: storage.feed.clone(),
        kept: storage.replica.clone(),
        decimals: Default::default(),
        recent: Default::default(),
        index: Default::default(),
        paid_names: Default::default(),
        blocks: Default::default(),
    })
}
