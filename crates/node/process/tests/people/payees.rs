//! People add payees, and everything that must stop one does.

mod lists;
mod stopped;

use quorate_files::DATABASES;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_node::offline::backup::back_up;
use quorate_protocol::wire::{PayeeProposal, PayeeState};

use super::*;
use crate::notify::Receiver;

const RULES: &str = "
lists.blocked = ['dev:evil']
limit = [{ name = 'daily', payees = ['address-book'], amount = '100 USD', window = '24h' }]
rule = [{ name = 'book', payees = ['address-book'], result = 'allow' },
        { name = 'new', payees = ['added-payees'], up_to = '10 USD', result = 'allow' }]";

type Proposed = Result<PayeeProposal, Status>;

fn payee(name: &str, address: &str) -> PayeeProposal {
    PayeeProposal {
        name: name.into(),
        address: address.into(),
        ..Default::default()
    }
}

pub(super) fn dollars(payee: &str, amount: &str) -> wire::RequestItem {
    let order = wire::PaymentOrder {
        payee: payee.into(),
        amount: amount.into(),
        asset: "USD".into(),
        ..Default::default()
    };
    wire::RequestItem {
        tx_id: "x".into(),
        what: Some(wire::request_item::What::Order(order)),
        memo: String::new(),
    }
}

pub(super) fn with_dollars() -> Site {
    let assets = vec![wire::LedgerAsset {
        symbol: "USD".into(),
        decimals: 2,
        balance: "1000".into(),
    }];
    let mut site = Site(Cluster::with(1, 1, |it| it.chain.ledger_assets = assets).without_pbft());
    site.0.settings.push(("node.pages_url".into(), URL.into()));
    issue(&site.0, "reader", "gateway");
    site
}

impl Site {
    pub(super) fn write(&self, file: &str, text: &str) {
        std::fs::write(self.0.home(0).join("data").join(file), text).unwrap();
    }

    fn policy(&self) -> PolicyServiceClient<Channel> {
        PolicyServiceClient::new(self.channel("operator"))
    }

    async fn lets_add(&self, people: &[&str], seconds: u64) {
        self.write(
            "policy.toml",
            &format!("add_payees = {{ people = {people:?}, delay = '{seconds}s' }}{RULES}"),
        );
        self.listed(|it| (it.people == people && it.delay_ms == seconds * 1_000).then_some(()))
            .await;
    }

    async fn listed<T>(&self, find: impl Fn(wire::ListPayeeProposalsResponse) -> Option<T>) -> T {
        let mut at = self.people("gateway");
        let found = again_while(
            |_| true,
            async || {
                let list = at
                    .list_payee_proposals(wire::ListPayeeProposalsRequest {})
                    .await
                    .unwrap()
                    .into_inner();
                find(list.clone()).ok_or(list)
            },
        );
        found.await.unwrap()
    }

    async fn reaches(
        &self,
        wanted: &PayeeProposal,
        state: PayeeState,
        detail: &str,
    ) -> PayeeProposal {
        let fits = |it: &PayeeProposal| {
            it.id == wanted.id && it.state() == state && it.detail.contains(detail)
        };
        self.listed(|it| it.proposals.into_iter().find(fits)).await
    }

    async fn payee_challenge(
        &self,
        person: &Person,
        it: &PayeeProposal,
    ) -> Result<PasskeyChallenge, Status> {
        let PayeeProposal {
            name, address, id, ..
        } = it.clone();
        let wanted = person.says(wire::CreatePayeeChallengeRequest { name, address, id });
        let made = self
            .people("gateway")
            .create_payee_challenge(wanted)
            .await?;
        Ok(made.into_inner().challenge.unwrap().challenge.unwrap())
    }

    async fn sign_payee(&self, person: &Person, challenge: &PasskeyChallenge) -> Proposed {
        let assertion = Some(person.passkey.sign(challenge, |_| {}));
        let signed = self
            .people("gateway")
            .sign_payee(person.says(wire::SignPayeeRequest { assertion }))
            .await?;
        Ok(signed.into_inner().proposal.unwrap())
    }

    async fn vouch(&self, person: &Person, it: &PayeeProposal) -> Proposed {
        self.sign_payee(person, &self.payee_challenge(person, it).await?)
            .await
    }

    async fn propose(&self, person: &Person, name: &str) -> PayeeProposal {
        self.vouch(person, &payee(name, &format!("dev:{name}")))
            .await
            .unwrap()
    }

    /// Stops a payee as a person, or else as the operator.
    async fn stop(&self, person: Option<&Person>, it: &PayeeProposal) -> Proposed {
        let wanted = wire::StopPayeeRequest {
            id: it.id.clone(),
            reason: "Wrong.".into(),
        };
        let stopped = match person {
            Some(person) => self.people("gateway").stop_payee(person.says(wanted)).await,
            None => self.people("operator").stop_payee(wanted).await,
        };
        Ok(stopped?.into_inner().proposal.unwrap())
    }

    /// Waits until this rule decides a payment, which the limit over the address book must count.
    async fn is_ruled(&self, payee: &str, amount: &str, rule: &str) {
        let wanted = wire::ExplainPolicyRequest {
            item: Some(dollars(payee, amount)),
            client: String::new(),
        };
        let found = again_while(
            |_| true,
            async || {
                let it = self
                    .policy()
                    .explain_policy(wanted.clone())
                    .await
                    .unwrap()
                    .into_inner();
                let ruling = it.payment.unwrap().policy.unwrap();
                (ruling.rule == rule && it.limits == ["daily"])
                    .then_some(())
                    .ok_or(ruling)
            },
        );
        found.await.unwrap();
    }
}

async fn hears(hook: &Receiver, kind: &str, it: &PayeeProposal, answer: &str) {
    let mut post = hook.next().await;
    assert_eq!(
        [&post.body["type"], &post.body["data"]["address"]],
        [kind, &it.address]
    );
    post.answer(answer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payee_needs_two_passkeys_an_announcement_and_a_delay_in_which_nothing_stops_it() {
    use PayeeState::{Added, Announced, Confirmed, Stopped};
    let mut site = with_dollars();
    let (node, hook, [ann, ben, dana]) = (
        site.0.start(0).await,
        Receiver::start().await,
        Passkey::all(),
    );
    let ann = &site.enrol("ann", "approver", ann).await;
    let ben = &site.enrol("ben", "approver", ben).await;
    let dana = &site.enrol("dana", "requester", dana).await;
    let new = payee(" Müller  & Söhne", "DEV:Mueller");
    fails(site.vouch(ann, &new).await, "PAYEE_REFUSED", "names nobody");
    site.write(
        "address-book.toml",
        "payees.Gone = 'dev:gone'\ncontracts.pool.address = 'dev:pool'",
    );
    site.lets_add(&["ann", "ben"], 1).await;
    fails(
        site.vouch(ann, &new).await,
        "PAYEE_REFUSED",
        "notification channel",
    );
    let policy = site
        .policy()
        .get_policy(wire::GetPolicyRequest {})
        .await
        .unwrap();
    assert!(policy.get_ref().warnings.concat().contains("no channel"));
    node.kill().await;
    site.write("address-book.toml", "payees.Acme = 'dev:acme'");
    let node = hook.node(&mut site.0, "json", |_| {}).await;

    for name in [
        "ACME",
        "a.c.m.e",
        "Acrne",
        "Ácme",
        "АСМЕ",
        "ａｃｍｅ",
        "G0ne",
        "PooI",
        "usd",
        "blocked",
        "Added payees",
    ] {
        fails(
            site.vouch(ann, &payee(name, "dev:x")).await,
            "PAYEE_EXISTS",
            "looks like",
        );
    }
    for address in ["dev:ACME", "dev:gone", "dev:pool", "dev:evil"] {
        fails(
            site.vouch(ann, &payee("x", address)).await,
            "PAYEE_EXISTS",
            "this address",
        );
    }
    for name in [
        "",
        "-",
        "a\nb",
        "a\u{202e}b",
        "a\u{200b}b",
        "a\u{3164}",
        "bаnk",
        "x at dev:acme",
        "x (0x12)",
        &"x ".repeat(31),
    ] {
        fails(
            site.vouch(ann, &payee(name, "dev:x")).await,
            "BAD_PAYEE_NAME",
            "",
        );
    }
    for name in [
        "株式会社サクラ",
        "ООО Ромашка",
        "लक्ष्मी",
        "O’Neil <Ltd>",
        "Nguyễn",
    ] {
        site.payee_challenge(ann, &payee(name, "dev:x"))
            .await
            .unwrap();
    }
    fails(
        site.vouch(ann, &payee("x", "acme")).await,
        "BAD_ADDRESS",
        "",
    );
    fails(site.vouch(dana, &new).await, "PAYEE_REFUSED", "not dana");

    // A signature counts once, and only for its own person, purpose and address.
    let challenge = site.payee_challenge(ann, &new).await.unwrap();
    let forged = PasskeyChallenge {
        text: challenge.text.replace("dev:mueller", "dev:thief"),
        ..challenge.clone()
    };
    for other in [
        forged,
        site.sign_in_challenge().await,
        site.payee_challenge(ben, &new).await.unwrap(),
    ] {
        site.sign_payee(ann, &other).await.unwrap_err();
    }
    let first = &site.sign_payee(ann, &challenge).await.unwrap();
    assert_eq!(
        [&first.name, &first.address],
        ["Müller & Söhne", "dev:mueller"]
    );
    fails(
        site.sign_payee(ann, &challenge).await,
        "STALE_CHALLENGE",
        "",
    );
    fails(site.vouch(ben, &new).await, "PAYEE_EXISTS", "");
    fails(
        site.vouch(ann, first).await,
        "PAYEE_REFUSED",
        "a colleague must",
    );
    let swapped = PayeeProposal {
        address: "dev:thief".into(),
        ..first.clone()
    };
    fails(
        site.vouch(ben, &swapped).await,
        "PAYEE_REFUSED",
        "no such payee",
    );

    // The delay begins with the delivery.
    site.vouch(ben, first).await.unwrap();
    hears(&hook, "payee.announced", first, "400 No").await;
    site.reaches(first, Confirmed, "could not be delivered")
        .await;
    warned(&node, "payee_unannounced", true).await;
    let mut post = hook.next().await;
    assert!(
        post.body
            .to_string()
            .contains(&format!("quorate addresses --stop {}", first.id))
    );
    let delivered_ms = now_ms();
    post.answer("200 OK").await;
    assert!(site.reaches(first, Added, "").await.since_ms >= delivered_ms + 1_000);
    site.is_ruled(&first.name, "10", "new").await;
    site.is_ruled(&first.name, "11", "").await;
    fails(
        site.stop(Some(ben), first).await,
        "PAYEE_REFUSED",
        "only your operator",
    );

    // The file takes a name while its proposal is pending.
    let late = &site
        .vouch(ben, &site.propose(ann, "late").await)
        .await
        .unwrap();
    site.write("address-book.toml", "payees.Late = 'dev:other'");
    hears(&hook, "payee.announced", late, "200 OK").await;
    hears(&hook, "payee.stopped", late, "200 OK").await;
    site.reaches(late, Stopped, "looks like").await;

    site.lets_add(&["ann", "ben", "dana"], 3_600).await;
    let (of_ann, of_dana) = (
        &site.propose(ann, "acme-new").await,
        &site.propose(dana, "d").await,
    );
    assert!(of_ann.warnings[0].message.contains("resembles \"Acme\""));
    fails(
        site.stop(Some(dana), of_ann).await,
        "PAYEE_REFUSED",
        "only an approver",
    );
    let held_back = site.payee_challenge(ben, of_ann).await.unwrap();
    assert_eq!(
        site.stop(Some(ben), of_ann).await.unwrap().detail,
        "ben has stopped it. Wrong."
    );
    fails(
        site.sign_payee(ben, &held_back).await,
        "PAYEE_REFUSED",
        "no such payee",
    );
    site.lets_add(&["ann", "ben"], 3_600).await;
    site.reaches(of_dana, Stopped, "dana may no longer").await;

    // The shortest pause stops all that are pending, even if the node dies right after it.
    let mut many = Vec::new();
    for n in 0..20 {
        many.push(site.propose(ann, &format!("p{n}")).await);
    }
    let more = Vec::from_iter((0..281).map(|n| payee(&format!("q{n}"), &format!("dev:q{n}"))));
    site.list_challenge(ann, &more[1..]).await.unwrap();
    fails(
        site.list_challenge(ann, &more).await,
        "PAYEE_REFUSED",
        "300 payees at a time",
    );
    site.policy()
        .pause(wire::PauseRequest::default())
        .await
        .unwrap();
    fails(
        site.vouch(ann, &payee("x", "dev:x")).await,
        "PAYEE_REFUSED",
        "paused",
    );
    site.policy().resume(wire::ResumeRequest {}).await.unwrap();
    node.kill().await;
    let node = hook.node(&mut site.0, "json", |_| {}).await;
    for it in &many {
        site.reaches(it, Stopped, "A pause by operator").await;
    }
    let of_ben = &site.propose(ben, "b").await;
    let slow = &site
        .vouch(ben, &site.propose(ann, "slow").await)
        .await
        .unwrap();
    hears(&hook, "payee.announced", slow, "200 OK").await;
    let due_ms = site.reaches(slow, Announced, "").await.effective_ms;
    let (data, copy) = (site.0.home(0).join("data"), site.0.home(0).join("backup"));
    back_up(&data, &copy).unwrap();

    // Two hours in which the node was down do not count.
    node.kill().await;
    let later = |it: &mut quorate_node::Parts| it.faults.clock_ahead_ms = 7_200_000;
    let node = hook.node(&mut site.0, "json", later).await;
    site.listed(|it| (it.proposals[0].effective_ms > due_ms + 7_000_000).then_some(()))
        .await;
    site.reaches(slow, Announced, "").await;
    site.people("operator")
        .remove_person(wire::RemovePersonRequest { name: "ben".into() })
        .await
        .unwrap();
    hears(&hook, "payee.stopped", slow, "200 OK").await;
    site.reaches(of_ben, Stopped, "ben may no longer").await;

    // A backup keeps what was added, and cannot revive what was pending.
    node.kill().await;
    for name in DATABASES {
        for end in ["-wal", "-shm"] {
            let _ = std::fs::remove_file(data.join(format!("{name}{end}")));
        }
        std::fs::copy(copy.join(name), data.join(name)).unwrap();
    }
    let node = hook.node(&mut site.0, "json", later).await;
    site.reaches(slow, Stopped, "has stopped it").await;
    site.policy().resume(wire::ResumeRequest {}).await.unwrap();
    site.is_ruled(&first.name, "10", "new").await;
    // A removal applies even if the policy cannot be read with the book.
    site.write("address-book.toml", "payees.blocked = 'dev:clash'");
    site.listed(|it| it.obstacle.contains("corrected").then_some(()))
        .await;
    site.stop(None, first).await.unwrap();
    site.is_ruled(&first.address, "10", "").await;
    site.write("address-book.toml", "");
    site.listed(|it| it.obstacle.is_empty().then_some(())).await;
    site.is_ruled(&first.address, "10", "").await;
    fails(
        site.vouch(ann, &new).await,
        "PAYEE_EXISTS",
        "operator has removed it",
    );

    if site.0.postgres_url.is_none() {
        let audit = rusqlite::Connection::open(site.0.shared().join("audit.db")).unwrap();
        let sql = "SELECT group_concat(step || ':' || actor || ':' || (length(signature) > 0 AND instr(challenge, address)), ' ' ORDER BY time_ms) FROM payee_steps WHERE id = ?1";
        let recorded = again_while(
            |_| true,
            async || {
                let steps: String = audit.query_row(sql, [&first.id], |it| it.get(0)).unwrap();
                (steps == "proposed:ann:1 confirmed:ben:1 announced::0 added::0 stopped:operator:0")
                    .then_some(())
                    .ok_or(steps)
            },
        );
        recorded.await.unwrap();
    }
    node.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_still_counts_a_payee_that_was_lost_with_the_journal() {
    let mut site = with_dollars();
    let node = site.0.start(0).await;
    takes_requests(&[&node]).await;
    site.write("address-book.toml", "payees.Brief = 'dev:brief'");
    site.lets_add(&["ann", "ben"], 1).await;
    let mut at = requests(&site.0, 0, "client");
    let wanted = wire::CreateRequestsRequest {
        items: vec![dollars("Brief", "7")],
        lifetime_ms: 0,
    };
    let made = again_while(|_| true, async || at.create_requests(wanted.clone()).await);
    let made = made.await.unwrap().into_inner().payments.remove(0);
    let name = RequestName {
        tx_id: made.tx_id,
        digest: made.digest,
        shown: None,
    };
    crate::notify::approve(at, &name).await.unwrap();
    ballot_in(&node, "x", &[BallotState::Confirmed]).await;

    node.kill().await;
    site.write("address-book.toml", "");
    for name in DATABASES {
        for end in ["", "-wal", "-shm"] {
            let _ = std::fs::remove_file(site.0.home(0).join(format!("data/{name}{end}")));
        }
    }
    let node = site.0.start(0).await;
    let limit = again_while(
        |_| true,
        async || {
            let policy = site.policy().get_policy(wire::GetPolicyRequest {}).await;
            policy
                .ok()
                .and_then(|it| it.into_inner().limits.pop())
                .ok_or("no limit is counted")
        },
    );
    assert_eq!(limit.await.unwrap().paid.parse::<f64>(), Ok(7.0));

    // The address returns under another name. Only a limit without names can rule it out.
    site.write(
        "address-book.toml",
        "payees = { Brief = 'dev:moved', Other = 'dev:brief' }",
    );
    let limits = ["Brief", "names", "dev:moved", "addresses"].map(|it| {
        let name = it.replace(':', "-");
        format!("{{ name = '{name}', payees = ['{it}'], amount = '9 USD', window = '24h' }}")
    });
    let policy = format!(
        "lists = {{ names = ['Brief'], addresses = ['dev:moved'] }}
         rule = [{{ name = 'all', result = 'allow' }}]
         limit = [{}]",
        limits.join(", ")
    );
    site.write("policy.toml", &policy);
    let paid = again_while(
        |_| true,
        async || {
            let policy = site.policy().get_policy(wire::GetPolicyRequest {}).await;
            let limits = policy.unwrap().into_inner().limits;
            let paid = Vec::from_iter(limits.iter().map(|it| it.paid.parse::<f64>()));
            <[_; 4]>::try_from(paid)
        },
    );
    assert_eq!(paid.await.unwrap(), [Ok(7.0), Ok(7.0), Ok(0.0), Ok(0.0)]);
    let policy = site.policy().get_policy(wire::GetPolicyRequest {}).await;
    let said = policy.unwrap().into_inner().warnings.join("\n");
    assert_eq!(said.matches("restored or replaced").count(), 2, "{said}");
    node.kill().await;
}
