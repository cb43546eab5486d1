//! Two signatures add a whole list of payees, and never more than that list.

use quorate_protocol::wire::PayeeVerdict;

use super::*;

type Signed = Result<Vec<PayeeProposal>, Status>;

fn shown(payees: &[PayeeProposal]) -> Vec<wire::ShownPayee> {
    let one = |PayeeProposal {
                   name, address, id, ..
               }| wire::ShownPayee { name, address, id };
    payees.iter().cloned().map(one).collect()
}

impl Site {
    pub(super) async fn list_challenge(
        &self,
        person: &Person,
        payees: &[PayeeProposal],
    ) -> Result<PasskeyChallenge, Status> {
        let wanted = person.says(wire::CreatePayeeListChallengeRequest {
            payees: shown(payees),
        });
        let made = self
            .people("gateway")
            .create_payee_list_challenge(wanted)
            .await?;
        Ok(made.into_inner().challenge.unwrap().challenge.unwrap())
    }

    async fn submit(&self, person: &Person, assertion: wire::PasskeyAssertion) -> Signed {
        let wanted = person.says(wire::SignPayeeRequest {
            assertion: Some(assertion),
        });
        let signed = self.people("gateway").sign_payee(wanted).await?;
        Ok(signed.into_inner().proposals)
    }

    async fn vouch_for_all(&self, person: &Person, payees: &[PayeeProposal]) -> Signed {
        let challenge = self.list_challenge(person, payees).await?;
        self.submit(person, person.passkey.sign(&challenge, |_| {}))
            .await
    }

    async fn reviews(&self, payees: &[PayeeProposal]) -> Vec<wire::PayeeReview> {
        let wanted = wire::ReviewPayeesRequest {
            payees: shown(payees),
        };
        let mut client: PeopleServiceClient<Channel> = self.people("client");
        let reviewed = client.review_payees(wanted).await;
        reviewed.unwrap().into_inner().reviews
    }

    async fn counts(&self, state: PayeeState, count: usize) {
        self.listed(|list| {
            let found = list.proposals.iter().filter(|payee| payee.state() == state);
            (found.count() == count).then_some(())
        })
        .await;
    }
}

/// Answers the next message about payees, and returns those of `payees` that it names.
async fn hears_of(hook: &Receiver, payees: &[PayeeProposal], answer: &str) -> Vec<String> {
    loop {
        let mut post = hook.next().await;
        let text = post.body.to_string();
        let named = payees.iter().filter(|payee| text.contains(&payee.address));
        let named = Vec::from_iter(named.map(|payee| payee.address.clone()));
        if named.is_empty() {
            post.answer("200 OK").await;
            continue;
        }
        post.answer(answer).await;
        return named;
    }
}

/// A review needs no policy, and its lines are valid in the book's file.
async fn check_reviews(site: &Site) {
    use PayeeVerdict::{Changed, Conflict, New, Refused};
    site.write(
        "address-book.toml",
        "payees = { 'Hana Sato' = 'dev:hana', Acme = 'dev:acme' }",
    );
    let cases = [
        ("Tom \"T\"\u{a0} O\\Neil", "dev:tom", New),
        ("SATO, Hana", "dev:moved", Changed),
        ("Li Wei", "dev:li-1", Conflict),
        ("li\u{2003}wei", "dev:li-2", Conflict),
        ("Omar", "dev:shared", Conflict),
        ("Petra", "dev:shared", Conflict),
        ("Acrne", "dev:imitation", Refused),
        ("Stranger", "dev:acme", Refused),
        ("Ivan\u{202e}", "dev:ivan", Refused),
        ("x = 1\n[tokens]", "dev:injected", Refused),
    ];
    let payees = cases.map(|(name, address, _)| payee(name, address));
    let reviews = site.reviews(&payees).await;
    let verdicts = Vec::from_iter(reviews.iter().map(wire::PayeeReview::verdict));
    assert_eq!(verdicts, cases.map(|(.., verdict)| verdict));
    assert_eq!(reviews[1].current.as_ref().unwrap().address, "dev:hana");
    let lines = Vec::from_iter(reviews.iter().map(|review| &*review.book_line)).join("\n");
    assert_eq!(
        lines.trim_end(),
        r#""Tom \"T\" O\\Neil" = "dev:tom"
"Hana Sato" = "dev:moved""#
    );
    site.write("address-book.toml", &format!("[payees]\n{lines}"));
    // An old run must not bring the former wallet back.
    let again = site
        .reviews(&[payee("Hana Sato", "dev:hana"), payee("Other", "dev:tom")])
        .await;
    assert!(
        again
            .iter()
            .all(|review| review.verdict() == Refused && review.book_line.is_empty())
    );
    assert!(again[1].detail.contains("Neil"));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_signatures_add_exactly_a_list_of_payees_which_few_messages_announce() {
    use PayeeState::{Added, Confirmed, Proposed};
    let mut site = with_dollars();
    let hook = Receiver::start().await;
    let [ann, ben, _] = Passkey::all();
    let node = site.0.start(0).await;
    let ann = &site.enrol("ann", "approver", ann).await;
    let ben = &site.enrol("ben", "approver", ben).await;
    check_reviews(&site).await;
    node.kill().await;
    let node = hook.node(&mut site.0, "slack", |_| {}).await;
    site.lets_add(&["ann", "ben"], 1).await;
    let staff = Vec::from_iter(
        (20..80).map(|n| payee(&format!("Worker {n}"), &format!("dev:{n}-wallet-{n}"))),
    );

    // One refused payee refuses its list.
    for (other, reason, words) in [
        (
            payee("worker 20", "dev:second"),
            "PAYEE_EXISTS",
            "a name of its own",
        ),
        (
            payee("Other", &staff[0].address),
            "PAYEE_EXISTS",
            "also given for",
        ),
        (payee("a\u{200b}b", "dev:x"), "BAD_PAYEE_NAME", "because of"),
    ] {
        fails(
            site.vouch_for_all(ann, &[staff[0].clone(), other]).await,
            reason,
            words,
        );
    }
    fails(
        site.vouch_for_all(ann, &[]).await,
        "PAYEE_REFUSED",
        "no payee",
    );

    // A gateway can neither change nor add a row, even with a challenge that the node has made.
    let challenge = site.list_challenge(ann, &staff).await.unwrap();
    let assertion = ann.passkey.sign(&challenge, |_| {});
    let longer = [&staff[..], &[payee("Thief", "dev:thief")]].concat();
    let longer = site.list_challenge(ann, &longer).await.unwrap();
    let changed = PasskeyChallenge {
        text: challenge.text.replace(&staff[7].address, "dev:thief"),
        ..challenge.clone()
    };
    for forged in [longer, changed.clone()] {
        let challenge = Some(forged);
        site.submit(
            ann,
            wire::PasskeyAssertion {
                challenge,
                ..assertion.clone()
            },
        )
        .await
        .unwrap_err();
    }
    site.submit(ann, ann.passkey.sign(&changed, |_| {}))
        .await
        .unwrap_err();
    site.counts(Proposed, 0).await;

    let overlapping = [payee("Late", "dev:late"), staff[3].clone()];
    let held_back = site.list_challenge(ben, &overlapping).await.unwrap();
    let proposed = site
        .submit(ann, ann.passkey.sign(&challenge, |_| {}))
        .await
        .unwrap();
    fails(
        site.submit(ann, ann.passkey.sign(&challenge, |_| {})).await,
        "STALE_CHALLENGE",
        "",
    );
    fails(
        site.vouch_for_all(ann, &staff).await,
        "PAYEE_EXISTS",
        "ann has already proposed",
    );
    fails(
        site.submit(ben, ben.passkey.sign(&held_back, |_| {})).await,
        "PAYEE_EXISTS",
        "Worker 23",
    );
    assert_eq!(
        site.reviews(&staff[..1]).await[0].verdict(),
        PayeeVerdict::Pending
    );
    site.counts(Proposed, 60).await;

    // The second signature is another person's, and covers only proposals as they are stored.
    fails(
        site.vouch_for_all(ann, &proposed).await,
        "PAYEE_REFUSED",
        "a colleague must",
    );
    let swapped = PayeeProposal {
        address: "dev:thief".into(),
        ..proposed[1].clone()
    };
    for other in [swapped, proposed[0].clone(), payee("Thief", "dev:thief")] {
        fails(
            site.vouch_for_all(ben, &[proposed[0].clone(), other]).await,
            "PAYEE_REFUSED",
            "",
        );
    }
    let before_stop = site.list_challenge(ben, &proposed).await.unwrap();
    site.stop(Some(ben), &proposed[59]).await.unwrap();
    fails(
        site.submit(ben, ben.passkey.sign(&before_stop, |_| {}))
            .await,
        "PAYEE_REFUSED",
        "no such payee",
    );
    site.counts(Proposed, 59).await;
    site.vouch_for_all(ben, &proposed[..58]).await.unwrap();

    // Two messages have all addresses, and a payee's delay begins only with its own message.
    let refused = hears_of(&hook, &staff, "400 No").await;
    let delivered = hears_of(&hook, &staff, "200 OK").await;
    site.counts(Confirmed, refused.len()).await;
    assert_eq!(hears_of(&hook, &staff, "200 OK").await, refused);
    let confirmed = staff[..58].iter().map(|payee| payee.address.clone());
    assert_eq!([refused, delivered].concat(), Vec::from_iter(confirmed));
    site.counts(Added, 58).await;
    site.counts(Proposed, 1).await;
    site.is_ruled("Worker\u{a0}20", "10", "new").await;
    node.kill().await;
}
