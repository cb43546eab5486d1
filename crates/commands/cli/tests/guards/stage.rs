//! A cluster that many checks share. Its first trustee is under test, and the others prepare the cases.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use quorate_client::Client;
use quorate_console::contexts::Contexts;
use quorate_console::operator::as_operator;
use quorate_console::remote::Target;
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{self, Payment, PaymentScope, RequestAct, RequestItem, RequestName};
use tokio::runtime::Runtime;

use crate::common::ui::Ui;
use crate::common::{Dev, Home, PATIENCE, text, until};

/// Calls a method of a trustee's node over gRPC. The fields that are not given have their defaults.
macro_rules! grpc {
    ($stage:expr, $node:expr, $method:ident, $request:ident { $($field:ident: $value:expr),* }) => {{
        #[allow(clippy::needless_update, clippy::redundant_field_names)]
        let request = quorate_wire::v1::$request { $($field: $value,)* ..Default::default() };
        $stage.runtime.block_on($stage.clients[$node - 1].$method(request))
    }};
}
pub(super) use grpc;

pub(super) struct Stage {
    pub(super) ui: Ui,
    pub(super) dev: Dev,
    pub(super) home: Home,
    pub(super) clients: Vec<Client>,
    pub(super) runtime: Runtime,
    /// The addresses for which the names in the table stand.
    pub(super) names: BTreeMap<&'static str, String>,
    /// The limits and rules of the first trustee. `RESULT` stands for `allow` or `approve`.
    pub(super) policy: &'static str,
    pub(super) samples: Cell<u32>,
    failures: RefCell<Vec<String>>,
}

pub(super) fn name(payment: &Payment) -> RequestName {
    RequestName {
        tx_id: payment.tx_id.clone(),
        digest: payment.digest.clone(),
        shown: None,
    }
}

impl Stage {
    /// Two trustees decide, so nothing is paid that only the first has signed.
    pub(super) fn start(flags: &str) -> Self {
        let (home, runtime) = (Home::new(), Runtime::new().expect("a runtime"));
        let flags = format!("{flags} --threshold 2 --vote-timeout 3600");
        let dev = Dev::start(&home, &Vec::from_iter(flags.split(' ')));
        let contexts = Contexts::load(&home.contexts()).expect("contexts").contexts;
        let connect = |(name, context)| {
            let _inside = runtime.enter();
            let target = as_operator(Target {
                name,
                trustee_name: None,
                context,
                timeout: PATIENCE,
            });
            quorate_console::client::open(&target.expect("an operator").context, PATIENCE)
                .expect("a client")
        };
        let it = Self {
            ui: Ui::start(&home),
            clients: contexts.into_iter().map(connect).collect(),
            dev,
            home,
            runtime,
            names: BTreeMap::new(),
            policy: "rule = [{ name = 'all', result = 'RESULT' }, { name = 'rest', result = 'allow' }]",
            samples: Cell::new(1000),
            failures: RefCell::default(),
        };
        it.settle();
        it
    }

    /// Notes a failure and goes on, so that one run shows all of them.
    pub(super) fn fail(&self, what: String, details: &str) {
        eprintln!("{what}\n{details:.3000}\n");
        self.failures.borrow_mut().push(what);
    }

    pub(super) fn step(&self, step: impl FnOnce(&Self)) {
        let name = std::any::type_name_of_val(&step);
        if catch_unwind(AssertUnwindSafe(|| step(self))).is_err() {
            self.fail(format!("{name} has failed"), "");
        }
    }

    pub(super) fn finish(&self) {
        let failures = self.failures.borrow();
        assert!(failures.is_empty(), "\n{}", failures.join("\n"));
    }

    /// Waits until all nodes are in service, and have read what any of them has read so far.
    pub(super) fn settle(&self) {
        let mut target = None;
        until("the nodes to catch up", || {
            let revision = |node: usize| {
                let it = grpc!(self, node, info, InfoRequest {}).ok()?;
                (it.in_service && it.protocol == it.protocol_max).then_some(it.board_revision)
            };
            let all: Vec<_> = (1..=self.clients.len())
                .map(revision)
                .collect::<Option<_>>()?;
            (*all.iter().min()? >= *target.get_or_insert(*all.iter().max()?)).then_some(())
        });
    }

    /// Everything that a command prints. A `+` stands for a space inside a word.
    pub(super) fn says(&self, line: &str) -> String {
        let words = Vec::from_iter(line.split_whitespace().map(|it| it.replace('+', " ")));
        let run = self
            .home
            .run(&Vec::from_iter(words.iter().map(String::as_str)));
        run.stdout + &run.stderr
    }

    /// Repeats a command until it prints these words.
    #[track_caller]
    pub(super) fn until_says(&self, line: &str, words: &str) {
        until(&format!("{words} from `{line}`"), || {
            self.says(line).contains(words).then_some(())
        });
    }

    /// Runs commands that must succeed, and lets all nodes see the result of each.
    #[track_caller]
    pub(super) fn run(&self, lines: &str) {
        for line in lines.split(';') {
            self.home.vote(&Vec::from_iter(line.split_whitespace()));
            self.settle();
        }
    }

    /// Has two trustees approve a request, and waits until it is paid.
    pub(super) fn pay(&self, id: &str) {
        self.run(&format!("approve {id} -y; approve {id} -y -n node2"));
        self.until(id, |it| it.status == "CONFIRMED");
    }

    pub(super) fn data(&self, node: usize, file: &str) -> PathBuf {
        Path::new(text(&self.dev.node(node)["config"]))
            .with_file_name("data")
            .join(file)
    }

    /// Replaces a file at once, so that no node reads half of it.
    pub(super) fn write(&self, file: impl AsRef<Path>, content: impl AsRef<[u8]>) {
        let draft = self.home.path().join("draft");
        std::fs::write(&draft, content).expect("a file");
        std::fs::rename(draft, self.home.path().join(file)).expect("a file");
    }

    /// Gives all trustees an address book with these names. Those in capitals are tokens.
    pub(super) fn write_books(&self, names: &str) {
        let entry = |name: &str| match (&self.names[name], name == name.to_uppercase()) {
            (address, true) => {
                format!("tokens.{name} = {{ decimals = 6, address = '{address}' }}\n")
            }
            (address, false) => format!("payees.{name} = '{address}'\n"),
        };
        let book = String::from_iter(names.split(' ').map(entry));
        for node in 1..=self.clients.len() {
            self.write(self.data(node, "address-book.toml"), &book);
        }
    }

    /// Changes a file, whose path is relative to the first node's data directory.
    pub(super) fn edit(&self, file: &str, old: &str, new: &str) {
        let path = self.data(1, file);
        let text = std::fs::read_to_string(&path).expect(file);
        assert!(text.contains(old), "{old} in {text}");
        self.write(path, text.replace(old, new));
    }

    pub(super) fn install(&self, result: &str, program: &str) {
        // A node that read half of the file would decline every open request.
        let policy = format!("{}\n{program}", self.policy.replace("RESULT", result));
        self.write(self.data(1, "policy.toml"), &policy);
        let path = self.data(1, "policy.toml").display().to_string();
        let checked = self
            .home
            .run(&[
                "policy",
                "check",
                &path,
                "--json",
                "--rules",
                "cluster/genesis.rules",
            ])
            .expect(0)
            .json();
        until("the policy", || {
            let state = grpc!(self, 1, get_policy, GetPolicyRequest {}).ok()?;
            (checked["fingerprint"] == state.fingerprint).then_some(())
        });
    }

    pub(super) fn review(&self, node: usize, items: Vec<RequestItem>) -> v1::ReviewResponse {
        grpc!(self, node, review, ReviewRequest { items: items }).expect("a review")
    }

    pub(super) fn request(&self, node: usize, items: Vec<RequestItem>) -> Vec<Payment> {
        if items.is_empty() {
            return Vec::new();
        }
        let made = grpc!(
            self,
            node,
            create_requests,
            CreateRequestsRequest { items: items }
        );
        self.settle();
        made.expect("requests").payments
    }

    pub(super) fn answer(&self, node: usize, act: RequestAct, all: &[Payment]) {
        let all = Vec::from_iter(all.iter().map(name));
        match act {
            _ if all.is_empty() => return,
            RequestAct::Cancel => grpc!(
                self,
                node,
                cancel_requests,
                CancelRequestsRequest { requests: all }
            )
            .map(drop),
            _ => grpc!(
                self,
                node,
                answer_requests,
                AnswerRequestsRequest {
                    act: act.into(),
                    requests: all
                }
            )
            .map(drop),
        }
        .expect("an answer");
        self.settle();
    }

    pub(super) fn submit(&self, node: usize, id: &str, value: &[u8]) {
        let (id, vote) = (id.into(), Some(Vote::Data(value.into())));
        grpc!(
            self,
            node,
            submit,
            SubmitRequest {
                tx_id: id,
                vote: vote
            }
        )
        .expect("a vote");
    }

    pub(super) fn list(&self, scope: PaymentScope) -> Vec<Payment> {
        let page = grpc!(
            self,
            1,
            list_payments,
            ListPaymentsRequest {
                scope: scope.into(),
                page_size: 1000
            }
        );
        page.expect("a list").payments
    }

    /// Cancels the open requests, so that they neither slow later checks nor change their findings.
    pub(super) fn clear(&self) {
        let open = self.list(PaymentScope::Open);
        for node in 1..=self.clients.len() {
            let is_own =
                |it: &v1::Request| it.requested_by == format!("node{node}") && it.tries.is_empty();
            let own = open.iter().filter(|it| it.request.iter().any(is_own));
            self.answer(node, RequestAct::Cancel, &Vec::from_iter(own.cloned()));
        }
    }

    pub(super) fn find(&self, id: &str) -> v1::GetPaymentResponse {
        match grpc!(self, 1, get_payment, GetPaymentRequest { tx_id: id.into() }) {
            Err(quorate_client::Error::Status(it)) if it.code() == tonic::Code::NotFound => {
                Default::default()
            }
            found => found.expect(id),
        }
    }

    #[track_caller]
    pub(super) fn until(&self, id: &str, is_so: impl Fn(&Payment) -> bool) -> Payment {
        until(id, || self.find(id).payments.into_iter().find(&is_so))
    }

    pub(super) fn has_approved(&self, id: &str) -> bool {
        let all = self.find(id).payments;
        all.iter()
            .any(|it| it.status != "CANCELLED" && it.own_answer() == RequestAct::Approve)
    }

    pub(super) fn has_voted(&self, id: &str) -> bool {
        let mut all = self.find(id).ballots.into_iter().flat_map(|it| it.trustees);
        all.any(|it| it.node_id == "node1" && it.choice.is_some())
    }
}
