//! A running cluster behind providers, and the steps that its tests share.

use std::cell::Cell;
use std::time::{Duration, Instant};

use quorate_testkit::servers::provider::{Plan, Provider, Reply};
use serde_json::Value;

use super::chain::{Chain, Hosted};
use crate::common::PATIENCE;
use crate::common::club::Club;
use crate::common::invoices::NAMES;
use crate::common::statement::{ALL, Statement};
use crate::common::trustee::{CONFIG, Trustee};

pub(super) const ALICE: usize = 0;
pub(super) const BOB: usize = 1;

/// On Bitcoin, a look can make a block, and the nodes must keep up with those under their limits.
const LOOK_EVERY: Duration = Duration::from_millis(500);

pub(super) struct Stage<'a> {
    pub(super) club: Club<Hosted<'a>>,
    pub(super) chain: Chain<'a>,
    /// How many invoices are approved, and how many of those are confirmed.
    ordered: Cell<u32>,
    confirmed: Cell<u32>,
}

impl<'a> Stage<'a> {
    /// Starts so many trustees with these settings. Two of them decide.
    pub(super) fn open(chain: Chain<'a>, trustees: usize, settings: &[(&str, &str)]) -> Self {
        Self::open_with(None, chain, trustees, settings)
    }

    /// The same, where all trustees may run the program of an earlier release.
    pub(super) fn open_with(
        release: Option<&str>,
        chain: Chain<'a>,
        trustees: usize,
        settings: &[(&str, &str)],
    ) -> Self {
        let members = NAMES[..trustees].iter().map(|name| {
            let mut it = Trustee::new(name);
            it.home.release = release.map(Into::into);
            settings.iter().for_each(|(key, value)| it.set(key, value));
            (it, String::new())
        });
        let hosted = Hosted(chain, Default::default());
        let club = Club::set_up(
            hosted,
            members.collect(),
            "--threshold 2 --protocol latest --yes",
        );
        Self {
            club: club.open(),
            chain,
            ordered: 0.into(),
            confirmed: 0.into(),
        }
    }

    pub(super) fn trustee(&self, at: usize) -> &Trustee {
        &self.club.trustees[at]
    }

    pub(super) fn provider(&self, at: usize) -> &Provider {
        &self.club.endpoints[at]
    }

    /// Lets all providers behave well under a plan.
    pub(super) fn reset(&self, plan: Plan) {
        self.club.endpoints.iter().for_each(|it| it.reset(plan));
    }

    /// Lets all providers answer one method with this reply.
    pub(super) fn answer(&self, method: &str, reply: &Reply) {
        for it in &self.club.endpoints {
            it.answer(method, reply.clone());
        }
    }

    /// Waits until a script has answered one more request.
    #[track_caller]
    pub(super) fn until_scripted(&self) {
        let count = || -> usize {
            self.club
                .endpoints
                .iter()
                .map(|it| it.counts().scripted)
                .sum()
        };
        let before = count();
        self.until("a scripted answer", || {
            self.chain.advance();
            count() > before
        });
    }

    /// Waits until the chain has this height.
    #[track_caller]
    pub(super) fn until_height(&self, height: u64) {
        self.until("further blocks", || {
            self.chain.advance();
            self.chain.height() >= height
        });
    }

    /// Sets the endpoints of a trustee's commands, and those of its node from its next start on.
    pub(super) fn connect(&self, at: usize, all: &[&Provider]) {
        let urls = Vec::from_iter(all.iter().map(|it| self.chain.url(it)));
        self.trustee(at).write("own/rpc.urls", &urls.join("\n"));
    }

    /// Kills a node, which empties its caches, and waits until the cluster is ready again.
    #[track_caller]
    pub(super) fn restart(&mut self, at: usize) {
        self.club.nodes[at] = None;
        self.club.nodes[at] = Some(self.trustee(at).start());
        self.until("all nodes to be ready", || {
            (0..self.club.nodes.len()).all(|at| self.reports(at, &[r#""ready":true"#]))
        });
    }

    /// Waits for a condition. If that is in vain, it shows what the nodes say.
    #[track_caller]
    pub(super) fn until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        let began = Instant::now();
        while !is_so() {
            if began.elapsed() > PATIENCE {
                for (at, it) in self.club.trustees.iter().enumerate() {
                    let counts = self.provider(at).counts();
                    println!("{}\n{}{counts:?}", it.get("/ready"), self.status(at));
                }
                panic!("waited in vain for {what}");
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    /// Gives a node the time to do something wrong: so many further requests, and at least 3 s.
    #[track_caller]
    pub(super) fn let_poll(&self, provider: &Provider, requests: usize) {
        let (began, enough) = (Instant::now(), provider.counts().total() + requests);
        self.until("further polls", || {
            provider.counts().total() >= enough && began.elapsed().as_secs() >= 3
        });
    }

    /// Whether a node's `/ready` has all these words.
    pub(super) fn reports(&self, at: usize, words: &[&str]) -> bool {
        let ready = self.trustee(at).get("/ready");
        words.iter().all(|it| ready.contains(it))
    }

    /// Makes blocks until it has them.
    #[track_caller]
    pub(super) fn until_reports(&self, at: usize, words: &[&str]) {
        self.until(&format!("{words:?} at {}", NAMES[at]), || {
            self.chain.advance();
            self.reports(at, words)
        });
    }

    /// The JSON of `quorate status` for the oldest invoice that is not known to be confirmed.
    pub(super) fn status(&self, at: usize) -> Value {
        let run = self
            .trustee(at)
            .try_run(&format!("status inv-{} --json", self.confirmed.get()));
        let mut status: Value = serde_json::from_str(&run.stdout).unwrap_or_default();
        // This says of every payment who could stop it, which is no advice to do so.
        if let Some(advice) = status.pointer_mut("/outcome/prospect/advice") {
            advice.take();
        }
        status
    }

    /// Alice requests further invoices, and she and Bob approve their own copies of the list.
    pub(super) fn order(&self, count: u32) {
        let (first, (_, symbol, decimals)) = (self.ordered.get(), self.chain.facts());
        let mut rows = "id,payee,amount,asset\n".to_owned();
        for it in first..first + count {
            let (payee, units, width) = (
                self.chain.payee(it),
                self.chain.units(it),
                decimals as usize,
            );
            rows += &format!("inv-{it},{payee},0.{units:0width$},{symbol}\n");
        }
        self.ordered.set(first + count);
        self.order_rows(&rows);
    }

    /// The same for any list. [`Self::confirm`] does not know its rows.
    pub(super) fn order_rows(&self, rows: &str) {
        let both = &self.club.trustees[..2];
        both.iter().for_each(|it| it.write("invoices.csv", rows));
        both[ALICE].run("request --file invoices.csv --yes");
        for it in both {
            // The command fails until all requests have reached this node.
            self.until("the approvals", || {
                it.try_run("approve --file invoices.csv --yes").code == 0
            });
        }
    }

    /// Makes blocks until all invoices are confirmed, and checks that the chain has paid each once.
    #[track_caller]
    pub(super) fn confirm(&self) {
        // On Bitcoin, one more ballot has named the root coin.
        let ballots = self.ordered.get() + u32::from(matches!(self.chain, Chain::Bitcoin(..)));
        self.until("the confirmations", || {
            self.chain.advance();
            self.trustee(ALICE)
                .metric(r#"quorate_ballots{state="CONFIRMED"}"#)
                == Some(ballots.into())
        });
        self.confirmed.set(self.ordered.get());
        assert_eq!(self.chain.not_paid_once(0..self.ordered.get()), None);
    }

    /// Confirms the open invoices, and returns the highest price that the chain shows for them.
    #[track_caller]
    pub(super) fn confirmed_price(&self) -> u128 {
        let open = self.confirmed.get()..self.ordered.get();
        self.confirm();
        open.map(|it| self.chain.price_paid(it))
            .max()
            .expect("an open invoice")
    }

    pub(super) fn statement(&self) -> Statement {
        Statement::of(&self.trustee(ALICE).home, ALL)
    }

    /// Alice's statement, which must agree with the chain, and have each payment with its hash.
    #[track_caller]
    pub(super) fn whole_statement(&self) -> Statement {
        let (it, count) = (self.statement(), self.confirmed.get());
        let paid: u128 = (0..count).map(|it| self.chain.units(it)).sum();
        let mut payments = it.lines("payment");
        payments.retain(|it| {
            it["transaction_hash"]
                .as_str()
                .is_some_and(|it| it.len() >= 64)
        });
        assert!(
            it.0["summary"]["assets"][0]["reconciled"] == true
                && it.totals(0, self.chain.facts().2)[2] == Some(paid.cast_signed())
                && it.lines("missing").is_empty()
                && payments.len() == count as usize,
            "{:#}",
            it.0
        );
        it
    }

    /// What `quorate chain check` prints.
    pub(super) fn check(&self, at: usize) -> String {
        self.trustee(at)
            .try_run(&format!("chain check --config {CONFIG}"))
            .stdout
    }
}

/// The line about one subject in the output of `quorate chain check`.
pub(super) fn finding<'a>(check: &'a str, subject: &str) -> &'a str {
    check
        .lines()
        .find(|it| it.contains(&format!(" chain: {subject}: ")))
        .unwrap_or_default()
}

/// Asserts that a text has none of these parts.
#[track_caller]
pub(super) fn lacks(text: &str, parts: &[&str]) {
    assert_eq!(
        parts.iter().find(|it| text.contains(**it)),
        None,
        "in {text}"
    );
}
