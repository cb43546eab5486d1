//! Tests which role may call which method, and the rate limit of each identity.

use quorate_tls::Registry;
use quorate_tls::identity::PersonRole;

use super::*;

fn rules(per_second: u32) -> Rules {
    let limit = std::num::NonZeroU32::new(per_second).unwrap();
    let limits = Limits {
        calls_per_sec: limit,
        burst: limit,
        ..Limits::default()
    };
    Rules::new(
        id("node1"),
        Cluster {
            name: "c".into(),
            id: String::new(),
            must_be_named: false,
        },
        Arc::new(Admission::new(Registry::new())),
        &limits,
        Arc::default(),
        Clock::start(0),
    )
}

fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

fn person(role: PersonRole, node: &str) -> Identity {
    Identity::person("c", role, id(node), "alice").unwrap()
}

fn code(result: Result<(), ApiError>) -> tonic::Code {
    result.map_or_else(|e| Status::from(e).code(), |()| tonic::Code::Ok)
}

#[tokio::test]
async fn each_method_has_its_role() {
    use tonic::Code::{Ok, PermissionDenied};
    let rules = rules(1000);
    let node = Identity::node("c", id("node2"));
    let client = person(PersonRole::Client, "node1");
    let operator = person(PersonRole::Operator, "node1");
    let other = person(PersonRole::Client, "node2");
    let foreign = Identity::node("d", id("node2"));
    for (method, caller, expected) in [
        ("Exchange", &node, Ok),
        ("Exchange", &client, PermissionDenied),
        ("Exchange", &operator, PermissionDenied),
        ("Exchange", &foreign, PermissionDenied),
        ("RelayUnban", &node, Ok),
        ("RelayUnban", &client, PermissionDenied),
        ("ReadLog", &node, Ok),
        ("ReadLog", &client, PermissionDenied),
        ("Submit", &node, PermissionDenied),
        ("Submit", &client, Ok),
        ("Submit", &operator, Ok),
        ("Submit", &other, PermissionDenied),
        ("Status", &other, PermissionDenied),
        ("GetRules", &node, PermissionDenied),
        ("FromALaterVersion", &node, PermissionDenied),
    ] {
        let path = format!("/quorate.v1.VoteService/{method}");
        let judged = rules.judge(allowed(&path), caller);
        assert_eq!(code(judged), expected, "{method} by {caller}");
    }
    let other_operator = person(PersonRole::Operator, "node2");
    for (caller, expected) in [
        (&operator, Ok),
        (&client, PermissionDenied),
        (&node, PermissionDenied),
        (&other_operator, PermissionDenied),
    ] {
        for method in ["Info", "Ban", "Drain", "FromALaterVersion"] {
            let path = format!("/quorate.v1.OperatorService/{method}");
            let judged = rules.judge(allowed(&path), caller);
            assert_eq!(code(judged), expected, "{method} by {caller}");
        }
    }
    for caller in [&node, &client, &other] {
        let path = "/grpc.health.v1.Health/Check";
        assert_eq!(code(rules.judge(allowed(path), caller)), Ok);
    }
    rules.admission.set(&id("node2"), false);
    assert_eq!(code(rules.judge(Allowed::Nodes, &node)), PermissionDenied);
    rules.admission.set(&id("node2"), true);
    assert_eq!(code(rules.judge(Allowed::Nodes, &node)), Ok);
}

#[tokio::test]
async fn each_role_may_call_what_the_role_before_it_may_and_no_other_nodes_people_may() {
    use PersonRole::{Approver, Client, Operator, Reader, Requester};
    let rules = rules(1000);
    let roles = [Reader, Requester, Approver, Client, Operator];
    for (service, methods, least) in [
        (
            "Vote",
            "Status Watch List GetCertificate GetRules Simulate",
            Reader,
        ),
        (
            "Request",
            "Review MatchRows ListPayments GetPayment GetAddressBook GetAccountStatement",
            Reader,
        ),
        ("Request", "SearchPayments ListRuns GetOverview", Reader),
        ("Request", "ReviewRun FindRuns GetColumnChoice", Reader),
        ("Request", "CreateRun SaveColumnChoice", Requester),
        ("Request", "ListRunHistory GetUsedColumns", Reader),
        ("Request", "SaveUsedColumns", Requester),
        ("Policy", "GetPolicy DescribePolicy", Reader),
        ("Policy", "ListHeldDeposits ContinueDeposits", Operator),
        (
            "Request",
            "CreateRequests ExtendRun CancelRequests",
            Requester,
        ),
        (
            "People",
            "RegisterAttestation ListColleagues ListPayeeProposals",
            Reader,
        ),
        (
            "People",
            "CreatePayeeChallenge CreatePayeeListChallenge ReviewPayees SignPayee StopPayee",
            Requester,
        ),
        ("People", "AddPasskey RemovePasskey", Operator),
        (
            "People",
            "GetInvitation RegisterPasskey CreateChallenge SignIn SignOut GetCaller",
            Reader,
        ),
        ("People", "ApproveWithPasskey", Approver),
        ("People", "ConfirmApproval", Approver),
        (
            "People",
            "InvitePerson ActivatePerson RemovePerson EndSessions ListPeople FromALaterVersion",
            Operator,
        ),
        (
            "Request",
            "AnswerRequests ApproveUnlessDeclined OverruleStops",
            Approver,
        ),
        ("Request", "Status FromALaterVersion", Client),
        (
            "Vote",
            "Submit SubmitStream Review FromALaterVersion",
            Client,
        ),
        ("Operator", "Info Ban Status FromALaterVersion", Operator),
    ] {
        for name in methods.split(' ') {
            let path = format!("/quorate.v1.{service}Service/{name}");
            let may = |caller| rules.judge(allowed(&path), &caller).is_ok();
            let found = roles.into_iter().filter(|role| may(person(*role, "node1")));
            let expected = roles.into_iter().skip_while(|role| *role != least);
            assert!(found.eq(expected), "{path}");
            assert!(
                !roles.iter().any(|role| may(person(*role, "node2"))),
                "{path}"
            );
            assert!(!may(Identity::node("c", id("node1"))), "{path}");
            assert_eq!(method(&path) == name, name != "FromALaterVersion");
        }
    }
}

#[tokio::test]
async fn one_identity_cannot_use_up_anothers_limit() {
    let rules = rules(2);
    let (alice, operator) = (
        person(PersonRole::Client, "node1"),
        person(PersonRole::Operator, "node1"),
    );
    assert_eq!(code(rules.limit(&alice)), tonic::Code::Ok);
    assert_eq!(code(rules.limit(&alice)), tonic::Code::Ok);
    assert_eq!(code(rules.limit(&alice)), tonic::Code::ResourceExhausted);
    assert_eq!(code(rules.limit(&operator)), tonic::Code::Ok);
    assert_eq!(rules.meter.counts().calls_limited, 1);
}

#[tokio::test]
async fn nobody_may_call_without_limit_and_be_it_in_vain() {
    use tonic::Code::{Ok, PermissionDenied, ResourceExhausted};
    let rules = rules(1);
    let (node, client) = (
        Identity::node("c", id("node2")),
        person(PersonRole::Client, "node1"),
    );
    for (caller, method, first) in [
        (node, "grpc.health.v1.Health/Check", Ok),
        (client, "quorate.v1.VoteService/Exchange", PermissionDenied),
    ] {
        let path = format!("/{method}");
        assert_eq!(code(rules.admit_identity(&path, &caller)), first);
        assert_eq!(
            code(rules.admit_identity(&path, &caller)),
            ResourceExhausted
        );
    }
}

#[tokio::test]
async fn a_flood_of_other_calls_locks_no_stop_out() {
    let rules = rules(1);
    let operator = person(PersonRole::Operator, "node1");
    let is_admitted = |method: &str| {
        let path = format!("/quorate.v1.OperatorService/{method}");
        rules.admit_identity(&path, &operator).is_ok()
    };
    for method in STOP_METHODS {
        assert!((0..10).any(|_| !is_admitted("Submit")));
        assert!(is_admitted(method), "{method}");
        assert!((0..1000).any(|_| !is_admitted(method)), "{method}");
    }
}
