//! Plays a dishonest gateway, which holds TLS certificates, sessions and earlier assertions, against a
//! node whose policy needs the passkeys of two people.

mod codes;
mod gateways;
mod locks;
mod payees;
mod spares;

use quorate_grpc::v1::people_service_client::PeopleServiceClient;
use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_node::NodeHandle;
use quorate_protocol::wire::{
    self, BallotState, PasskeyAssertion, PasskeyChallenge, RequestAct, RequestName,
};
use quorate_testkit::servers::{Durability, Postgres};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::common::passkey::{Ceremony, Passkey, URL};
use crate::common::*;
use crate::notify::{create, issue, requests, takes_requests, warned};

const POLICY: &str = "rule = [{ name = 'two', kind = 'number', result = 'hold', approvers = ['ann', 'ben', 'cleo'], needed = 2, passkey = true }]";

type Flaw = fn(&mut Ceremony);

struct Person {
    passkey: Passkey,
    session: String,
}

impl Person {
    fn says<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request
            .metadata_mut()
            .insert(quorate_grpc::SESSION_HEADER, self.session.parse().unwrap());
        request
    }
}

/// One trustee. Its gateway has only a reader's certificate.
struct Site(Cluster);

#[track_caller]
fn fails<T: std::fmt::Debug>(result: Result<T, Status>, why: &str, words: &str) {
    let status = refused(result, Code::FailedPrecondition, why);
    assert!(status.message().contains(words), "{status:?}");
}

impl Site {
    async fn start() -> (Self, NodeHandle, [Person; 3]) {
        Self::on(Cluster::new(1, 1).without_pbft()).await
    }

    async fn on(mut cluster: Cluster) -> (Self, NodeHandle, [Person; 3]) {
        let path = cluster.home(0).join("policy.toml");
        std::fs::write(&path, POLICY).unwrap();
        cluster.settings.extend([
            ("node.policy".into(), path.display().to_string()),
            ("node.pages_url".into(), URL.into()),
        ]);
        issue(&cluster, "reader", "gateway");
        let node = cluster.start(0).await;
        takes_requests(&[&node]).await;
        let warning = warned(&node, "passkeys_missing", true).await.unwrap();
        assert!(
            warning.contains("ann, ben") && warning.contains("cleo"),
            "{warning}"
        );
        let (site, [ann, ben, cleo]) = (Self(cluster), Passkey::all());
        let people = [
            site.enrol("ann", "approver", ann).await,
            site.enrol("ben", "approver", ben).await,
            site.enrol("cleo", "approver", cleo).await,
        ];
        warned(&node, "passkeys_missing", false).await;
        (site, node, people)
    }

    fn channel(&self, name: &str) -> Channel {
        self.0.channel(0, &self.0.person(0, name))
    }

    fn people(&self, name: &str) -> PeopleServiceClient<Channel> {
        PeopleServiceClient::new(self.channel(name))
    }

    fn requests(&self) -> RequestServiceClient<Channel> {
        requests(&self.0, 0, "gateway")
    }

    async fn enrol(&self, name: &str, role: &str, passkey: Passkey) -> Person {
        let (mut operator, mut gateway) = (self.people("operator"), self.people("gateway"));
        let invitation = wire::InvitePersonRequest {
            name: name.into(),
            role: role.into(),
            url: String::new(),
        };
        refused(
            gateway.invite_person(invitation.clone()).await,
            Code::PermissionDenied,
            "WRONG_ROLE",
        );
        let new = passkey.registration(
            &operator
                .invite_person(invitation)
                .await
                .unwrap()
                .into_inner()
                .link,
        );
        let token = wire::GetInvitationRequest {
            token: new.token.clone(),
        };
        assert_eq!(
            gateway
                .get_invitation(token)
                .await
                .unwrap()
                .into_inner()
                .label,
            format!("{name} at node1")
        );
        let code = gateway
            .register_passkey(new.clone())
            .await
            .unwrap()
            .into_inner()
            .code;
        fails(
            gateway.register_passkey(new).await,
            "BAD_INVITATION",
            "has been used",
        );
        fails(self.sign_in(&passkey).await, "NOT_ACTIVATED", &code);
        let activation = wire::ActivatePersonRequest {
            name: name.into(),
            code,
        };
        refused(
            gateway.activate_person(activation.clone()).await,
            Code::PermissionDenied,
            "WRONG_ROLE",
        );
        operator.activate_person(activation).await.unwrap();
        let session = self.sign_in(&passkey).await.unwrap();
        Person { passkey, session }
    }

    async fn sign_in_challenge(&self) -> PasskeyChallenge {
        let made = self
            .people("gateway")
            .create_challenge(wire::CreateChallengeRequest::default())
            .await;
        made.unwrap().into_inner().challenge.unwrap()
    }

    async fn present(&self, assertion: PasskeyAssertion) -> Result<String, Status> {
        let request = wire::SignInRequest {
            assertion: Some(assertion),
        };
        Ok(self
            .people("gateway")
            .sign_in(request)
            .await?
            .into_inner()
            .session)
    }

    async fn sign_in(&self, passkey: &Passkey) -> Result<String, Status> {
        self.present(passkey.sign(&self.sign_in_challenge().await, |_| {}))
            .await
    }

    async fn request(&self, id: &str) -> RequestName {
        create(requests(&self.0, 0, "client"), &[id], "")
            .await
            .unwrap()
    }

    /// The length of a person's inbox, and whether their approval would send a payment.
    async fn outlook(&self, person: &Person, id: &str) -> (u32, bool) {
        let mut review = wire::ReviewRequest::default();
        let value = self.payment(id).await.value;
        review.items.push(wire::RequestItem {
            tx_id: id.into(),
            what: value.map(wire::request_item::What::Value),
            memo: String::new(),
        });
        let (mut client, mut inbox) = (self.requests(), wire::ListRunsRequest::default());
        inbox.set_scope(wire::PaymentScope::Inbox);
        let inbox = client.list_runs(person.says(inbox)).await.unwrap();
        let review = client.review(person.says(review)).await.unwrap();
        let payment = review.into_inner().reviews.remove(0).payment.unwrap();
        (inbox.get_ref().total_payments, payment.approval_sends)
    }

    async fn challenge(
        &self,
        person: &Person,
        name: &RequestName,
    ) -> Result<PasskeyChallenge, Status> {
        let wanted = wire::CreateChallengeRequest {
            requests: vec![name.clone()],
            overruled: Vec::new(),
        };
        let made = self
            .people("gateway")
            .create_challenge(person.says(wanted))
            .await?;
        Ok(made.into_inner().challenge.unwrap())
    }

    async fn signed(&self, person: &Person, name: &RequestName) -> PasskeyAssertion {
        person
            .passkey
            .sign(&self.challenge(person, name).await.unwrap(), |_| {})
    }

    async fn send(
        &self,
        person: &Person,
        assertion: &PasskeyAssertion,
    ) -> Result<wire::AnswerResult, Status> {
        let request = wire::ApproveWithPasskeyRequest {
            assertion: Some(assertion.clone()),
        };
        let answer = self
            .people("gateway")
            .approve_with_passkey(person.says(request))
            .await?;
        Ok(answer.into_inner().results.remove(0))
    }

    async fn approve(&self, person: &Person, name: &RequestName) -> wire::AnswerResult {
        self.send(person, &self.signed(person, name).await)
            .await
            .unwrap()
    }

    async fn payment(&self, id: &str) -> wire::Payment {
        let found = self
            .requests()
            .get_payment(wire::GetPaymentRequest {
                compare: false,
                tx_id: id.into(),
            })
            .await;
        found.unwrap().into_inner().payments.remove(0)
    }

    async fn caller(&self, person: &Person) -> Result<String, Status> {
        Ok(self
            .people("gateway")
            .get_caller(person.says(wire::GetCallerRequest {}))
            .await?
            .into_inner()
            .name)
    }
}

fn answer(act: RequestAct, name: &RequestName) -> wire::AnswerRequestsRequest {
    wire::AnswerRequestsRequest {
        act: act.into(),
        requests: vec![name.clone()],
        reason: String::new(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_cannot_forge_an_assertion_or_use_it_for_other_requests() {
    let (site, node, [ann, ben, cleo]) = Site::start().await;
    let (wanted, theft) = (site.request("wanted").await, site.request("theft").await);

    // Neither a session nor a TLS certificate with the right name counts.
    let plain = answer(RequestAct::Approve, &theft);
    fails(
        site.requests()
            .answer_requests(ann.says(plain.clone()))
            .await,
        "PASSKEY_REQUIRED",
        "",
    );
    for name in ["ann", "ben"] {
        issue(&site.0, "approver", name);
        let results = requests(&site.0, 0, name)
            .answer_requests(plain.clone())
            .await;
        assert!(
            results.unwrap().get_ref().results[0]
                .held
                .contains("who did not use a passkey, does not count")
        );
    }

    let challenge = site.challenge(&ann, &theft).await.unwrap();
    let flaws: [(Flaw, &str); 7] = [
        (|it| it.client["type"] = "webauthn.create".into(), "type"),
        (
            |it| it.client["origin"] = "https://pay.example.org:8443".into(),
            "was used on",
        ),
        (|it| it.client["crossOrigin"] = true.into(), "frame"),
        (
            |it| it.client["challenge"] = "AA".into(),
            "another challenge",
        ),
        (|it| it.host = "example.org", "host"),
        (|it| it.flags = 0b001, "did not verify"),
        (|it| it.flags = 0b100, "did not verify"),
    ];
    for (flaw, words) in flaws {
        fails(
            site.send(&ann, &ann.passkey.sign(&challenge, flaw)).await,
            "BAD_PASSKEY",
            words,
        );
    }
    for (person, own) in [&ann, &ben, &cleo].into_iter().zip(Passkey::all()) {
        let mut forged = own.sign(&site.challenge(person, &theft).await.unwrap(), |_| {});
        fails(
            site.send(person, &forged).await,
            "BAD_PASSKEY",
            "not registered",
        );
        forged.credential_id = person.passkey.id();
        fails(
            site.send(person, &forged).await,
            "BAD_PASSKEY",
            "signature is not valid",
        );
    }

    // Ann signs for one request, and the gateway swaps the challenge or edits it.
    let honest = site.signed(&ann, &wanted).await;
    let swapped = PasskeyAssertion {
        challenge: Some(challenge.clone()),
        ..honest.clone()
    };
    fails(
        site.send(&ann, &swapped).await,
        "BAD_PASSKEY",
        "another challenge",
    );
    let edited = PasskeyChallenge {
        text: challenge.text.clone(),
        ..honest.challenge.clone().unwrap()
    };
    fails(
        site.send(&ann, &ann.passkey.sign(&edited, |_| {})).await,
        "STALE_CHALLENGE",
        "did not ask",
    );

    // An assertion is good for one purpose and one person.
    let entry = ann.passkey.sign(&site.sign_in_challenge().await, |_| {});
    fails(
        site.send(&ann, &entry).await,
        "STALE_CHALLENGE",
        "did not ask",
    );
    fails(
        site.present(honest.clone()).await,
        "STALE_CHALLENGE",
        "did not ask",
    );
    fails(
        site.send(&ben, &site.signed(&ann, &theft).await).await,
        "BAD_PASSKEY",
        "belongs to ann",
    );
    fails(
        site.send(&ben, &ben.passkey.sign(&challenge, |_| {})).await,
        "BAD_PASSKEY",
        "not meant",
    );

    // One person counts once, however often she signs.
    let before = site.outlook(&ann, "wanted").await;
    site.send(&ann, &honest).await.unwrap();
    assert!(!before.1);
    assert_eq!(site.outlook(&ann, "wanted").await, (before.0 - 1, false));
    assert_eq!(site.outlook(&cleo, "wanted").await, (before.0, true));
    let held = site.approve(&ann, &wanted).await.payment.unwrap();
    assert_eq!((held.needed_people, held.needs_passkeys), (1, true));
    assert_eq!(
        [held.approved_by_people, held.awaited_people].concat(),
        ["ann", "ben", "cleo"]
    );
    assert_eq!(site.approve(&cleo, &wanted).await.held, "");
    ballot_in(&node, "wanted", &[BallotState::Confirmed]).await;
    assert_eq!(
        site.payment("wanted").await.approved_by_people,
        ["ann", "cleo"]
    );
    let stolen = site.payment("theft").await;
    assert!(
        stolen.approved_by_people.is_empty() && stolen.approved_by.is_empty(),
        "{stolen:?}"
    );

    if site.0.config(0).storage.postgres_url.is_none() {
        let audit = rusqlite::Connection::open(site.0.shared().join("audit.db")).unwrap();
        let sql = "SELECT count(*), sum(person = 'ann' AND signature = ?1 AND client_data = ?2 AND challenge = ?3) FROM passkey_approvals";
        let kept = (
            &honest.signature,
            &honest.client_data,
            &honest.challenge.as_ref().unwrap().text,
        );
        soon("all three assertions in the record", async {
            while audit.query_row(sql, kept, |row| <(i64, i64)>::try_from(row)) != Ok((3, 1)) {
                next_poll().await;
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_cannot_replay_an_assertion_or_keep_it_for_later() {
    let (mut site, node, [ann, ben, _]) = Site::start().await;
    let entry = ann.passkey.sign(&site.sign_in_challenge().await, |_| {});
    site.present(entry.clone()).await.unwrap();
    fails(site.present(entry).await, "STALE_CHALLENGE", "used already");

    let name = site.request("a").await;
    let (used, kept) = (
        site.signed(&ann, &name).await,
        site.signed(&ann, &name).await,
    );
    site.send(&ann, &used).await.unwrap();
    fails(
        site.send(&ann, &used).await,
        "STALE_CHALLENGE",
        "used already",
    );
    let unrelated = site.signed(&ann, &site.request("unrelated").await).await;
    site.requests()
        .answer_requests(ann.says(answer(RequestAct::Withdraw, &name)))
        .await
        .unwrap();
    fails(
        site.send(&ann, &kept).await,
        "STALE_CHALLENGE",
        "taken its approval back",
    );
    assert_eq!(site.send(&ann, &unrelated).await.unwrap().error, None);

    // The same value is requested anew.
    let kept = site.signed(&ann, &name).await;
    let cancel = wire::CancelRequestsRequest {
        requests: vec![name.clone()],
    };
    requests(&site.0, 0, "client")
        .cancel_requests(cancel)
        .await
        .unwrap();
    assert_eq!(site.request("a").await, name);
    assert_eq!(
        site.send(&ann, &kept).await.unwrap().error.unwrap().reason,
        "STALE_CHALLENGE"
    );

    // A challenge that does not mention a decline does not replace it.
    site.requests()
        .answer_requests(ben.says(answer(RequestAct::Decline, &name)))
        .await
        .unwrap();
    assert_eq!(
        site.approve(&ann, &name).await.error.unwrap().reason,
        "DECLINED"
    );
    assert_eq!(site.payment("a").await.declined_by_person, "ben");

    // Sessions and approvals outlast a crash, and challenges do not.
    let name = site.request("b").await;
    site.approve(&ann, &name).await;
    let kept = site.signed(&ben, &name).await;
    node.kill().await;
    let node = site.0.start(0).await;
    takes_requests(&[&node]).await;
    fails(site.send(&ben, &kept).await, "STALE_CHALLENGE", "restart");
    assert_eq!(site.payment("b").await.approved_by_people, ["ann"]);

    let counted = async |counter| {
        site.present(
            ben.passkey
                .sign(&site.sign_in_challenge().await, |it| it.counter = counter),
        )
        .await
    };
    counted(7).await.unwrap();
    fails(counted(7).await, "BAD_PASSKEY", "copied");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_has_its_persons_role_and_ends_with_the_person_and_their_approvals() {
    let (site, node, [ann, ben, cleo]) = Site::start().await;
    let [passkey, again, _] = Passkey::all();
    let (dana, name) = (
        site.enrol("dana", "requester", passkey).await,
        site.request("a").await,
    );
    fails(
        site.challenge(&dana, &name).await,
        "NOT_SIGNED_IN",
        "approver",
    );
    let decline = dana.says(answer(RequestAct::Decline, &name));
    refused(
        site.requests().answer_requests(decline).await,
        Code::PermissionDenied,
        "WRONG_ROLE",
    );
    let list = ann.says(wire::ListPeopleRequest {});
    refused(
        site.people("operator").list_people(list).await,
        Code::PermissionDenied,
        "WRONG_ROLE",
    );
    let watch = ann.says(wire::WatchRequest::default());
    refused(
        Client::new(site.channel("gateway")).watch(watch).await,
        Code::PermissionDenied,
        "WRONG_ROLE",
    );

    site.people("gateway")
        .sign_out(dana.says(wire::SignOutRequest {}))
        .await
        .unwrap();
    site.people("operator")
        .end_sessions(wire::EndSessionsRequest {
            name: "cleo".into(),
        })
        .await
        .unwrap();
    site.approve(&ann, &name).await;
    site.people("operator")
        .remove_person(wire::RemovePersonRequest { name: "ann".into() })
        .await
        .unwrap();
    for gone in [&ann, &cleo, &dana] {
        refused(
            site.caller(gone).await,
            Code::Unauthenticated,
            "SESSION_ENDED",
        );
    }
    assert_eq!(site.caller(&ben).await.unwrap(), "ben");
    fails(
        site.sign_in(&ann.passkey).await,
        "BAD_PASSKEY",
        "was removed",
    );

    // A new person of the same name does not inherit the approval.
    let ann = site.enrol("ann", "approver", again).await;
    let held = site.approve(&ben, &name).await.payment.unwrap();
    assert_eq!(held.approved_by_people, ["ben"]);
    assert_eq!(held.warnings[0].reason, "APPROVAL_REVOKED");
    site.approve(&ann, &name).await;
    ballot_in(&node, "a", &[BallotState::Confirmed]).await;

    spares::count_once_and_are_removed_singly(&site, &ben).await;
    spares::the_policy_is_described_and_a_pause_voids_challenges(&site, &ann).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_passkey_approves_only_with_the_warnings_that_its_person_saw() {
    let (site, node, [ann, ben, cleo]) = Site::start().await;
    let name = site.request("a").await;
    let seeing = |reasons| RequestName {
        shown: Some(wire::ShownWarnings { reasons }),
        ..name.clone()
    };
    site.approve(&cleo, &name).await;

    // A warning arises while the passkey's prompt is open.
    let assertion = site.signed(&ann, &seeing(Vec::new())).await;
    site.request("A").await;
    let error = site.send(&ann, &assertion).await.unwrap().error.unwrap();
    assert_eq!(error.reason, "REVIEW_OUTDATED");
    assert_eq!(site.payment("a").await.approved_by_people, ["cleo"]);

    let result = site.approve(&ben, &seeing(vec!["SIMILAR_ID".into()])).await;
    assert_eq!(result.error, None);
    ballot_in(&node, "a", &[BallotState::Confirmed]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn an_acknowledged_approval_is_recorded_after_an_outage_and_a_kill() {
    let server = Postgres::start(Durability::Kept);
    let database = server.database();
    let mut cluster = Cluster::new(1, 1).without_pbft();
    cluster.postgres_url = Some(database.url());
    let (mut site, node, [ann, ..]) = Site::on(cluster).await;
    server.stop();
    let name = site.request("inv").await;
    let assertion = site.signed(&ann, &name).await;
    site.send(&ann, &assertion).await.unwrap();
    node.kill().await;
    server.start_again();
    let node = site.0.start(0).await;
    let signature = hex::encode(&assertion.signature);
    for rows in [
        "vote_requests WHERE tx_id = 'inv' AND choice = 'request 42'".to_owned(),
        "vote_requests WHERE choice = 'approve 42' AND serial LIKE '%/ann'".to_owned(),
        "policy_results WHERE occasion = 'approval' AND client = 'ann' AND result = 'hold'"
            .to_owned(),
        format!("passkey_approvals WHERE person = 'ann' AND signature = '\\x{signature}'"),
        "payment_outcomes WHERE tx_id = 'inv' AND status = 'OPEN' AND NOT ended".to_owned(),
    ] {
        let sql = format!("SELECT count(*) > 0 FROM {rows}");
        soon(&rows, async {
            while database.sql(&sql).as_deref() != Ok("t\n") {
                next_poll().await;
            }
        })
        .await;
    }
    node.shutdown().await;
}
