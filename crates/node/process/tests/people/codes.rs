//! With confirmation codes, a gateway gets only the approvals whose codes a person has copied.

use quorate_grpc::v1::policy_service_client::PolicyServiceClient;

use super::*;
use crate::notify::{Receiver, cancel, give_up_for_good};

const RULES: &str = "rule = [{ name = 'two', result = 'hold', approvers = ['ann', 'ben'], needed = 2, passkey = true }]";

struct Stage {
    site: Site,
    channel: Receiver,
    node: NodeHandle,
    ann: Person,
    ben: Person,
}

/// The text of a message, and its code.
struct Told {
    text: String,
    code: String,
}

async fn start_node(site: &mut Site, channel: &Receiver) -> NodeHandle {
    let setting = ("notify.confirm_approvals".into(), "true".into());
    site.0.settings.push(setting);
    let node = channel.node(&mut site.0, "json", |_| {}).await;
    takes_requests(&[&node]).await;
    node
}

impl Stage {
    async fn start() -> Self {
        let mut site = payees::with_dollars();
        let node = site.0.start(0).await;
        let [ann, ben, cleo] = Passkey::all();
        let [dana, ..] = Passkey::all();
        site.enrol("cleo", "approver", cleo).await;
        site.enrol("dana", "requester", dana).await;
        let ann = site.enrol("ann", "approver", ann).await;
        let ben = site.enrol("ben", "approver", ben).await;
        node.shutdown().await;
        let known = (0..50).map(|at| format!("payees.staff{at} = 'dev:staff{at}'\n"));
        site.write("address-book.toml", &String::from_iter(known));
        site.write("policy.toml", RULES);
        let channel = Receiver::start().await;
        let node = start_node(&mut site, &channel).await;
        Self {
            site,
            channel,
            node,
            ann,
            ben,
        }
    }

    /// Requests a payment for each id, payee and amount.
    async fn request(&self, rows: &[[&str; 3]]) -> Vec<RequestName> {
        let item = |[tx_id, payee, amount]: &[&str; 3]| wire::RequestItem {
            tx_id: (*tx_id).into(),
            memo: "A false memo".into(),
            ..payees::dollars(payee, amount)
        };
        let wanted = wire::CreateRequestsRequest {
            items: rows.iter().map(item).collect(),
            lifetime_ms: 0,
        };
        let mut client = requests(&self.site.0, 0, "client");
        let made = again_while(
            |_| true,
            async || client.create_requests(wanted.clone()).await,
        );
        let made = made.await.unwrap().into_inner().payments.into_iter();
        Vec::from_iter(made.map(|payment| RequestName {
            tx_id: payment.tx_id,
            digest: payment.digest,
            shown: None,
        }))
    }

    /// Signs, and returns the node's refusal. No assertion is an approval by itself.
    async fn sign(&self, person: &Person, names: &[RequestName]) -> Status {
        let wanted = person.says(wire::CreateChallengeRequest {
            requests: names.to_vec(),
            overruled: Vec::new(),
        });
        let made = self.site.people("gateway").create_challenge(wanted).await;
        let challenge = made.unwrap().into_inner().challenge.unwrap();
        let assertion = person.passkey.sign(&challenge, |_| {});
        self.site.send(person, &assertion).await.unwrap_err()
    }

    /// Answers the next message that has a code with this status.
    async fn hear(&self, status: &str) -> Told {
        loop {
            let mut post = self.channel.next().await;
            if post.body["type"] != "approval.pending" {
                post.answer("200 OK").await;
                continue;
            }
            post.answer(status).await;
            let text = post.body["data"]["text"].as_str().unwrap().to_owned();
            let code = text.rsplit_once(", enter ").unwrap().1[..9].to_owned();
            return Told { text, code };
        }
    }

    async fn begin(&self, person: &Person, names: &[RequestName]) -> Told {
        let (refusal, told) = tokio::join!(self.sign(person, names), self.hear("200 OK"));
        assert!(!format!("{refusal:?}").contains(&told.code[..4]));
        fails(
            Err::<(), _>(refusal),
            "CODE_REQUIRED",
            "nothing is approved",
        );
        told
    }

    async fn confirm(
        &self,
        person: &Person,
        names: &[RequestName],
        code: &str,
    ) -> Result<Vec<wire::AnswerResult>, Status> {
        let entered = person.says(wire::ConfirmApprovalRequest {
            code: code.into(),
            requests: names.to_vec(),
        });
        let answer = self.site.people("gateway").confirm_approval(entered).await;
        Ok(answer?.into_inner().results)
    }

    async fn has_ended(&self, person: &Person, names: &[RequestName], told: &Told) {
        let answer = self.confirm(person, names, &told.code).await;
        fails(answer, "NO_PENDING_APPROVAL", "");
    }

    async fn approvers(&self, tx_id: &str) -> Vec<String> {
        self.site.payment(tx_id).await.approved_by_people
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_code_works_once_for_one_person_and_for_what_its_message_names() {
    let stage = Stage::start().await;
    let Stage { ann, ben, .. } = &stage;
    let wanted = &stage.request(&[["wanted", "staff1", "2.50"]]).await;
    let theft = &stage.request(&[["theft", "dev:thief", "7"]]).await;

    let stolen = stage.begin(ann, theft).await;
    let expected = "7 USD to dev:thief (NOT in your address book)";
    assert!(stolen.text.starts_with("ann is approving theft in"));
    assert!(stolen.text.contains(expected), "{}", stolen.text);
    assert!(!stolen.text.contains("false memo"));
    let honest = stage.begin(ann, wanted).await;
    assert!(honest.text.contains("2.50 USD to staff1 (dev:staff1)"));
    stage.has_ended(ann, theft, &stolen).await;
    stage.has_ended(ann, theft, &honest).await;
    stage.has_ended(ben, wanted, &honest).await;
    let earlier = stage.confirm(ann, wanted, &stolen.code).await;
    fails(earlier, "WRONG_CODE", "2 more tries");
    assert!(stage.approvers("wanted").await.is_empty());

    let untidy = format!(" {} ", honest.code.to_lowercase().replace('-', " "));
    stage.confirm(ann, wanted, &untidy).await.unwrap();
    stage.has_ended(ann, wanted, &honest).await;
    assert_eq!(stage.approvers("wanted").await, ["ann"]);
    let second = stage.begin(ben, wanted).await;
    stage.confirm(ben, wanted, &second.code).await.unwrap();
    ballot_in(&stage.node, "wanted", &[BallotState::Confirmed]).await;
    assert!(stage.approvers("theft").await.is_empty());

    let twin = &stage.request(&[["twin", "staff1", "2.50"]]).await;
    let text = stage.begin(ben, twin).await.text;
    assert!(text.contains("it may repeat another payment"), "{text}");

    // A gateway that has Ann's passkey runs out of messages, and so of guesses.
    for _ in 0..9 {
        stage.begin(ann, theft).await;
    }
    let flood = Err::<(), _>(stage.sign(ann, theft).await);
    fails(flood, "TOO_MANY_CODES", "can be sent in");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_stop_ends_a_pending_approval_and_needs_no_channel() {
    let mut stage = Stage::start().await;
    let Stage { site, ann, ben, .. } = &stage;
    let ids = ["kept", "declined", "withdrawn", "cancelled", "given-up"];
    let all = stage.request(&ids.map(|id| [id, "staff1", "1"])).await;
    let kept = &all[..1];

    let told = stage.begin(ann, kept).await;
    for words in ["2 more tries", "1 more try"] {
        fails(
            stage.confirm(ann, kept, "0000-0000").await,
            "WRONG_CODE",
            words,
        );
    }
    let third = stage.confirm(ann, kept, "0000-0000").await;
    fails(third, "NO_PENDING_APPROVAL", "three wrong codes");
    stage.has_ended(ann, kept, &told).await;

    for stopped in &all[1..] {
        let both = &[kept[0].clone(), stopped.clone()];
        let told = stage.begin(ann, both).await;
        let stop = async |act| {
            let said = ben.says(answer(act, stopped));
            site.requests().answer_requests(said).await.unwrap();
        };
        match &*stopped.tx_id {
            "declined" => stop(RequestAct::Decline).await,
            "withdrawn" => stop(RequestAct::Withdraw).await,
            "cancelled" => cancel(requests(&site.0, 0, "client"), stopped).await,
            tx_id => give_up_for_good(&site.0, 0, tx_id).await,
        }
        stage.has_ended(ann, both, &told).await;
    }

    let [passkey, ..] = Passkey::all();
    let spare = spares::add(site, ben, passkey).await;
    let told = stage.begin(&spare, kept).await;
    let code = spares::passkeys(site, ben).await.remove(1).code;
    let name = "ben".into();
    let removal = wire::RemovePasskeyRequest { name, code };
    site.people("operator")
        .remove_passkey(removal)
        .await
        .unwrap();
    stage.ben.session = site.sign_in(&ben.passkey).await.unwrap();
    stage.has_ended(&stage.ben, kept, &told).await;

    let (refusal, told) = tokio::join!(stage.sign(&stage.ann, kept), stage.hear("500 Broken"));
    refused(Err::<(), _>(refusal), Code::Unavailable, "CODE_UNDELIVERED");
    stage.has_ended(&stage.ann, kept, &told).await;
    let warning = warned(&stage.node, "code_undelivered", true).await;
    assert!(warning.unwrap().contains("500"));

    let told = stage.begin(&stage.ann, kept).await;
    warned(&stage.node, "code_undelivered", false).await;
    let mut policy = PolicyServiceClient::new(stage.site.channel("operator"));
    policy.pause(wire::PauseRequest::default()).await.unwrap();
    fails(
        Err::<(), _>(stage.sign(&stage.ben, kept).await),
        "PAUSED",
        "",
    );
    policy.resume(wire::ResumeRequest::default()).await.unwrap();
    stage.has_ended(&stage.ann, kept, &told).await;

    let told = stage.begin(&stage.ann, kept).await;
    stage.node.kill().await;
    stage.node = start_node(&mut stage.site, &stage.channel).await;
    stage.has_ended(&stage.ann, kept, &told).await;
    assert!(stage.approvers("kept").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_rows_need_one_code_whose_message_hides_no_stranger() {
    let stage = Stage::start().await;
    let ann = &stage.ann;
    let request = async |prefix: &str, payee: fn(usize) -> String, count| {
        let texts = Vec::from_iter((0..count).map(|at| (format!("{prefix}-{at}"), payee(at))));
        let rows = texts.iter().map(|(id, payee)| [&**id, payee, "0.01"]);
        stage.request(&Vec::from_iter(rows)).await
    };
    let one_stranger = |at| match at {
        500 => "dev:thief".to_owned(),
        _ => format!("staff{}", at % 50),
    };
    let run = &request("run", one_stranger, 1_000).await;
    let told = stage.begin(ann, run).await;
    for words in [
        "ann is approving 1000 requests",
        "Total: 10 USD to 51 payees",
        "0.01 USD to dev:thief (NOT in your address book)",
        "0.20 USD to staff1 (dev:staff1)",
        "8.99 USD in smaller amounts to 45 more in your operator",
    ] {
        assert!(told.text.contains(words), "{words} in {}", told.text);
    }
    let results = stage.confirm(ann, run, &told.code).await.unwrap();
    let approvers = results.into_iter().flat_map(|result| result.payment);
    assert_eq!(
        approvers
            .filter(|it| it.approved_by_people == ["ann"])
            .count(),
        1_000
    );

    let strangers = &request("new", |at| format!("dev:{at:032}"), 200).await;
    let refusal = Err::<(), _>(stage.sign(ann, strangers).await);
    fails(refusal, "TOO_MUCH_TO_CONFIRM", "nothing was approved");
    stage.begin(ann, &strangers[..100]).await;
}
