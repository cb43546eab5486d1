//! Sends the samples of the table through each entrance, and compares the results with their rows.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use quorate_crypto::file;
use quorate_invoice::Origin;
use quorate_invoice::finding::Response;
use quorate_review::{exact, is_open};
use quorate_testkit::servers::Anvil;
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{self, Payment, PaymentScope, RequestAct, Warning};

use super::sample::{GAS, Sample};
use super::stage::{Stage, name};
use super::{Row, rows};
use crate::common::source::{deposit_to, id, source, watcher};
use crate::common::terminal::Terminal;
use crate::common::{Running, until};

const ENTRANCES: [(&str, Origin); 16] = [
    ("request/command", Origin::Request),
    ("request/page", Origin::Request),
    ("request/http", Origin::Request),
    ("request/grpc", Origin::Request),
    ("inbox", Origin::Automatic),
    ("approval/command", Origin::Approval),
    ("approval/page", Origin::Approval),
    ("approval/http", Origin::Approval),
    ("approval/grpc", Origin::Approval),
    ("automatic/callback", Origin::Automatic),
    ("automatic/watcher", Origin::Automatic),
    ("automatic/rule", Origin::Automatic),
    ("vote/command", Origin::VoteCommand),
    ("vote/page", Origin::VoteCommand),
    ("submit/http", Origin::Submit),
    ("submit/grpc", Origin::Submit),
];

/// Makes the example's service store its questions and approve the ids in its environment. A slow
/// machine can use up the time for simulations, so the service then has itself asked again.
const CALLBACK: &str = r#"
import os, pathlib, service
def decide(request, _):
    if request["tx_id"] not in os.environ["IDS"].split():
        return {"decision": "hold"}
    if "NOT_SIMULATED" in request["warnings"] and os.environ["SCENE"] != "no-calls":
        return {"decision": "later", "retry_after_seconds": 1}
    pathlib.Path(request["digest"]).write_text(str(request["warnings"] + request["signals"]))
    return {"decision": "approve"}
service.decide = decide
service.ThreadingHTTPServer.request_queue_size = 64
service.main()"#;

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(quorate_grpc::BARE_DESCRIPTOR_SET).expect("descriptors")
});

/// One sample at one entrance.
struct Probe<'a> {
    stage: &'a Stage,
    row: Row,
    sample: Sample<'a>,
    entrance: &'static str,
    origin: Origin,
    /// The second trustee's request, if the entrance answers one.
    request: Payment,
}

impl Stage {
    pub(super) fn is_ethereum(&self) -> bool {
        self.names["acme"].starts_with("0x")
    }

    /// Checks the rows of a scene. `cause` begins and ends the scene's state. It begins after the
    /// second trustee has made its requests and approvals, which it might otherwise refuse.
    pub(super) fn check(&self, scene: &str, cause: impl Fn(bool)) {
        for (entrance, origin) in ENTRANCES {
            let shapes = rows()
                .into_iter()
                .filter(|it| it.scene == scene)
                .flat_map(|it| [(it, false), (it, true)]);
            let probes = shapes.map(|(row, is_batch)| {
                let (sample, request) =
                    (Sample::new(self, row.steps, is_batch), Payment::default());
                Probe {
                    stage: self,
                    row,
                    sample,
                    entrance,
                    origin,
                    request,
                }
            });
            let mut probes = Vec::from_iter(probes.filter(Probe::is_possible));
            if probes.is_empty() {
                continue;
            }
            let source = entrance.ends_with("watcher").then(|| deposits(&mut probes));
            self.prepare(&mut probes);
            cause(true);
            let _service = entrance
                .ends_with("callback")
                .then(|| self.start_callback(&probes));
            if let Some(source) = &source {
                self.install("allow", &watcher(source, &self.data(1, ""), scene));
            } else if entrance.ends_with("rule") {
                self.install("approve", "");
            }
            match entrance {
                "inbox" => self.step(|_| self.check_inbox(&probes)),
                _ => probes.iter().for_each(|it| self.step(|_| it.check())),
            }
            self.clear();
            cause(false);
            if entrance.starts_with("automatic") {
                self.install("allow", "");
            }
        }
    }

    /// Lets the other trustees do what the samples need.
    fn prepare(&self, probes: &mut [Probe<'_>]) {
        let with = |step: &'static str| {
            probes
                .iter()
                .filter_map(move |it| Some((&it.sample, it.sample.get(step)?)))
        };
        let declined = self.request(2, with("declined").map(|it| it.0.item()).collect());
        self.answer(3, RequestAct::Decline, &declined);
        let is_cancelled = |it: &Payment| with("cancelled").any(|(own, _)| own.id == it.tx_id);
        self.answer(
            2,
            RequestAct::Cancel,
            &Vec::from_iter(declined.into_iter().filter(is_cancelled)),
        );
        for (it, id) in with("voted") {
            self.submit(3, id, &it.under(id).value());
        }
        for (it, id) in with("failed") {
            let value = it.under(id).value();
            (1..=2).for_each(|node| self.submit(node, id, &value));
            self.until(id, |it| it.status == "SUBMITTED");
            self.run(&format!("give-up {id} -n node1; give-up {id} -n node2"));
            self.until(id, |it| it.status == "FAILED");
        }
        for (it, kind) in with("rival") {
            let rival = Sample::new(self, "pay acme 0.2# ETH", false).under(&it.id);
            match kind {
                "vote" => self.submit(3, &it.id, &rival.value()),
                _ => drop(self.request(3, vec![rival.item()])),
            }
        }
        self.settle();
        // A node refuses a second id for one invoice, unless both ids come in one call.
        let twins = with("twin").map(|(it, id)| it.under(id).item());
        let copies = with("copy").map(|(it, id)| v1::RequestItem {
            tx_id: id.into(),
            ..it.item()
        });
        let own = probes
            .iter()
            .filter(|it| it.answers())
            .map(|it| it.sample.item());
        let requests = self.request(2, own.chain(twins).chain(copies).collect());
        for (probe, request) in probes.iter_mut().filter(|it| it.answers()).zip(requests) {
            probe.request = request;
        }
        let delayed = probes.iter().filter(|it| it.expected() == Response::Delay);
        self.answer(
            2,
            RequestAct::Approve,
            &Vec::from_iter(delayed.map(|it| it.request.clone())),
        );
    }

    fn start_callback(&self, probes: &[Probe<'_>]) -> Running {
        let secret = self.data(1, "secret");
        if !secret.exists() {
            file::write_new(
                &secret,
                b"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
                file::SECRET,
            )
            .expect("a file");
        }
        let mut python = self.home.command_of("python3");
        python
            .args(["-Bc", CALLBACK, "--port=0", "--invoices=none", "--secret"])
            .arg(secret)
            .env(
                "PYTHONPATH",
                concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/callback"),
            )
            .env(
                "IDS",
                Vec::from_iter(probes.iter().map(|it| &*it.sample.id)).join(" "),
            )
            .env("SCENE", probes[0].row.scene)
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut service = Running(python.spawn().expect("Python"));
        let mut lines = BufReader::new(service.0.stdout.take().expect("a pipe")).lines();
        let url = lines.next().expect("a line").expect("a URL");
        self.install(
            "allow",
            &format!("[callback.all]\nurl = '{url}'\nsecret_path = 'secret'\nbatches = true"),
        );
        service
    }

    fn check_inbox(&self, probes: &[Probe<'_>]) {
        // A list asks the chain slowly on purpose, but also uses the answers of reviews.
        for some in probes.chunks(8).filter(|_| self.is_ethereum()) {
            self.review(1, some.iter().map(|it| exact(&it.request, "")).collect());
        }
        let checked: Vec<_> = until("a checked inbox", || {
            let all = self.list(PaymentScope::Inbox);
            let find = |probe: &Probe<'_>| {
                all.iter()
                    .find(|it| it.digest == probe.request.digest && !it.unchecked)
                    .cloned()
            };
            probes.iter().map(find).collect()
        });
        for (probe, it) in probes.iter().zip(checked) {
            let write = |it: &Warning| format!("{}: {}\n", it.reason, it.message);
            probe.check_report(&String::from_iter(
                it.warnings.iter().chain(&it.signals).map(write),
            ));
        }
    }
}

/// Makes a final deposit for each sample, and gives the sample the id of its deposit.
fn deposits(probes: &mut [Probe<'_>]) -> Anvil {
    let source = source(&[]);
    for Probe { sample, .. } in probes {
        let call = sample.call();
        sample.id = id(&deposit_to(&source, 0, call.to, call.amount.0));
    }
    source.mine(3);
    source
}

/// Calls a method over HTTP or gRPC, and returns the answer as text.
macro_rules! api {
    ($probe:expr, $path:expr, $method:ident, $request:ident { $($field:ident: $value:expr),* }) => {{
        #[allow(clippy::needless_update, clippy::redundant_field_names)]
        let request = v1::$request { $($field: $value,)* ..Default::default() };
        let Stage { ui, runtime, clients, .. } = $probe.stage;
        match $probe.entrance.ends_with("http") {
            true => ui.post($path, "application/json", json(stringify!($request), &request)),
            false => format!("{:?}", runtime.block_on(clients[0].$method(request))),
        }
    }};
}

fn json(name: &str, message: &impl Message) -> String {
    let kind = POOL
        .get_message_by_name(&format!("quorate.v1.{name}"))
        .expect(name);
    let message = DynamicMessage::decode(kind, &*message.encode_to_vec()).expect(name);
    serde_json::to_string(&message).expect("JSON")
}

impl Probe<'_> {
    fn is(&self, kinds: &str) -> bool {
        let shape = if self.sample.is_batch {
            "batch"
        } else {
            "alone"
        };
        kinds
            .split(' ')
            .any(|it| it == shape || self.entrance.contains(it))
    }

    fn answers(&self) -> bool {
        self.is("approval inbox callback rule")
    }

    fn is_possible(&self) -> bool {
        let (it, is_ethereum) = (&self.sample, self.stage.is_ethereum());
        let is_ether = it.order().is_some_and(|it| it.asset == "ETH");
        // What `quorate vote` checks is also sent to `Submit`, to show that it passes there.
        let origin = if self.is("submit") {
            Origin::VoteCommand
        } else {
            self.origin
        };
        !(self.row.responses[origin as usize] == Response::Skip
            || it.get("not").is_some_and(|kinds| self.is(kinds))
            || it.is_batch && (!is_ethereum || it.has("again") || self.is("vote submit watcher"))
            || self.is("watcher") && (!is_ether || it.has("id") || it.has("again"))
            || it.has("builder") && !it.is_batch
            || (it.has("csv") || it.has("xlsx")) && self.is("batch http grpc inbox automatic vote"))
    }

    fn fail(&self, what: &str, said: &str) {
        let (Row { reason, steps, .. }, entrance) = (self.row, self.entrance);
        let shape = if self.sample.is_batch {
            "in a batch"
        } else {
            "alone"
        };
        let said = said.split_once("<main").map_or(said, |it| it.1);
        self.stage.fail(
            format!("{reason} at {entrance}, {shape} ({steps}): {what}"),
            said,
        );
    }

    /// People must get the words, and programs the reason.
    fn check_report(&self, said: &str) {
        let Row { reason, words, .. } = self.row;
        let said = said.replace("&quot;", "\"").replace("\\\"", "\"");
        // The API has a field for the cost instead of a warning.
        let has_reason =
            said.contains(reason) || self.is("command page submit") || reason == "COST";
        if !(has_reason && (said.contains(words) || self.is("callback"))) {
            self.fail("it is not reported", &said);
        }
    }

    fn is_signed(&self) -> bool {
        let (stage, id) = (self.stage, &self.sample.id);
        match self.origin {
            Origin::Request => {
                let open = stage.find(id).payments.into_iter().filter(is_open);
                open.filter_map(|it| it.request)
                    .any(|it| it.requested_by == "node1")
            }
            Origin::Approval | Origin::Automatic => stage.has_approved(id),
            Origin::VoteCommand | Origin::Submit => stage.has_voted(id),
        }
    }

    fn expected(&self) -> Response {
        // A released request stays to the end, so only one entrance of each origin checks the delay.
        let releases = self.is("grpc rule") && !self.sample.has("undelayed");
        let response = self.row.responses[self.origin as usize];
        let to_a_person = self.row.responses[Origin::Approval as usize];
        match (response, self.sample.is_batch) {
            _ if self.sample.get("held").is_some_and(|it| self.is(it)) => Response::Hold,
            (Response::Refuse, _) | (Response::RefuseBatch, true) => Response::Refuse,
            (Response::Hold, true) if to_a_person == Response::RefuseBatch => Response::Refuse,
            (Response::Delay, _) | (Response::RefuseBatch, false) if releases => Response::Delay,
            // The page for a vote always asks a person.
            (Response::Hold, _) if !self.is("vote/page") => Response::Hold,
            _ => Response::Warn,
        }
    }

    fn check(&self) {
        let (expected, said) = (self.expected(), self.enter(false));
        let found = if !self.is_signed() {
            self.enter(true);
            if self.is_signed() {
                Response::Hold
            } else {
                Response::Refuse
            }
        } else if expected == Response::Delay && self.is_delayed() {
            Response::Delay
        } else {
            Response::Warn
        };
        if found != expected {
            self.fail(&format!("{found:?} instead of {expected:?}"), &said);
        }
        if !self.is("rule watcher submit") {
            self.check_report(&said);
        }
    }

    /// Whether the first trustee withholds its vote although the request has enough approvals.
    fn is_delayed(&self) -> bool {
        let (stage, id) = (self.stage, &self.sample.id);
        stage.until(id, |it| {
            it.waits_for.starts_with("it waits")
                || it.waits_for.contains("limit")
                || stage.has_voted(id)
        });
        !stage.has_voted(id)
    }

    /// Tries to have the sample signed, and returns what the entrance says. With `insists`, a person
    /// confirms what the entrance has held.
    fn enter(&self, insists: bool) -> String {
        match self.entrance.split_once('/').expect("an entrance") {
            ("automatic", "watcher") if insists => {
                let found = self.stage.find(&self.sample.id).payments;
                self.stage.answer(1, RequestAct::Approve, &found);
                String::new()
            }
            ("automatic", _) if insists => self.by_api(),
            ("automatic", _) => self.by_program(),
            (_, "command") => self.by_command(insists),
            (_, "page") => self.by_page(insists),
            _ => self.by_api(),
        }
    }

    fn by_command(&self, insists: bool) -> String {
        let (stage, it, id) = (self.stage, &self.sample, &self.sample.id);
        if self.is("vote") {
            let yes = if insists { "--yes" } else { "" };
            return stage.says(&format!("vote {id} {} {yes}", it.vote_flags()));
        }
        let has_file = it.file().map(|file| stage.write("file", file)).is_some();
        let (item, digest) = (it.item(), hex::encode(&self.request.digest));
        let line = match (self.answers(), item.what) {
            (true, _) if it.has("builder") => format!("approve {id} --batch file"),
            (true, _) if has_file && !it.is_batch => "approve --file file".into(),
            (true, _) => format!("approve {id} --digest {digest}"),
            _ if it.is_batch => format!("request {id} --batch file --gas {GAS}"),
            _ if has_file => "request --file file".into(),
            (_, Some(What::Order(it))) => format!(
                "request {id} --pay {} --amount {}{} --memo={}",
                it.payee, it.amount, it.asset, item.memo
            ),
            _ => format!("request {id} --data {}", hex::encode(it.value())),
        };
        match insists {
            true => Terminal::run(&stage.home, &line).answer("y"),
            false => stage.says(&(line + " --yes")),
        }
    }

    fn by_page(&self, insists: bool) -> String {
        let (ui, it, id) = (&self.stage.ui, &self.sample, &self.sample.id);
        if self.is("vote") {
            let path = format!(
                "/act?do=vote&tx_id={id}&kind=hex&value={}",
                hex::encode(it.value())
            );
            return ui.page(&path) + &ui.submit(&path, "");
        }
        let (item, gas) = (it.item(), GAS.to_string());
        let act = ("act", if self.answers() { "approve" } else { "request" });
        let page = match (it.file(), item.what) {
            (Some(file), _) if !it.is_batch => ui.upload("/upload", &[act], &file),
            _ if self.answers() && !it.has("builder") => ui.review(&[&self.request]),
            (Some(file), _) => ui.upload("/calls", &[act, ("tx_id", id), ("gas", &gas)], &file),
            (_, Some(What::Order(it))) => ui.submit(
                "/new",
                &format!(
                    "tx_id={id}&payee={}&amount={}&asset={}&memo={}",
                    it.payee, it.amount, it.asset, item.memo
                ),
            ),
            _ => ui.submit(
                "/new",
                &format!("tx_id={id}&kind=hex&value={}", hex::encode(it.value())),
            ),
        };
        ui.confirm(&page, if insists { "accepted=on" } else { "" });
        page
    }

    fn by_api(&self) -> String {
        let (it, id) = (&self.sample, &self.sample.id);
        if self.is("submit") {
            let (path, vote) = (format!("/v1/ballots/{id}/votes"), Vote::Data(it.value()));
            return api!(
                self,
                &path,
                submit,
                SubmitRequest {
                    tx_id: id.clone(),
                    vote: Some(vote)
                }
            );
        }
        let items = match self.answers() && !it.has("builder") {
            true => vec![exact(&self.request, "")],
            false => vec![it.item()],
        };
        let review = api!(
            self,
            "/v1/requests/review",
            review,
            ReviewRequest {
                items: items.clone()
            }
        );
        match self.answers() {
            true => api!(
                self,
                "/v1/requests/approvals",
                approve_unless_declined,
                ApproveUnlessDeclinedRequest {
                    requests: vec![name(&self.request)]
                }
            ),
            false => api!(
                self,
                "/v1/requests",
                create_requests,
                CreateRequestsRequest { items: items }
            ),
        };
        review
    }

    /// Waits until the node has approved the sample or says why it will not. Returns a callback's question.
    fn by_program(&self) -> String {
        let mut question = String::new();
        if self.is("callback") {
            let path = self
                .stage
                .home
                .path()
                .join(hex::encode(&self.request.digest));
            question = until(self.row.reason, || {
                std::fs::read_to_string(&path)
                    .ok()
                    .filter(|it| !it.is_empty())
            });
        }
        self.stage.until(&self.sample.id, |it| {
            let ruling = it.policy.clone().unwrap_or_default();
            it.own_answer() != RequestAct::Unspecified
                || ruling.message.contains("a person")
                || ruling.message.contains("once its simulation succeeds")
                || self.is("rule") && ruling.result == "allow"
                || it.warnings.iter().any(|it| it.reason == "NOT_SIGNING")
        });
        question
    }
}
