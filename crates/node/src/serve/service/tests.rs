//! Tests of how the requests of `VoteService` are read.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_question_to_a_node_that_is_stuck_ends() {
    let (mailbox, _nobody_reads) = Mailbox::new();
    let asked = in_time(mailbox.look(|_, _| ())).await;
    assert!(matches!(asked, Err(ApiError::DeadlineExceeded)));
}

fn field_of(error: ApiError) -> String {
    match error {
        ApiError::Invalid { field, .. } => field.to_owned(),
        other => panic!("{other:?}"),
    }
}

fn request(tx_id: &str, vote: Option<submit_request::Vote>) -> SubmitRequest {
    SubmitRequest {
        tx_id: tx_id.to_owned(),
        vote,
        wait: 0,
    }
}

#[test]
fn submit_names_the_field_that_is_wrong() {
    use submit_request::Vote;
    let number = || Some(Vote::Number(1));
    for (request, field) in [
        (request("tx", None), "vote"),
        (request("", number()), "tx_id"),
        (request("a b", number()), "tx_id"),
        (request(&"a".repeat(129), number()), "tx_id"),
        (request("tx", Some(Vote::Data(Vec::new()))), "data"),
        (request("tx", Some(Vote::Data(vec![0; 1025]))), "data"),
        (
            SubmitRequest {
                wait: 77,
                ..request("tx", number())
            },
            "wait",
        ),
    ] {
        assert_eq!(field_of(read_submit(request).unwrap_err()), field);
    }
    let statement = Some(Vote::Statement(wire::SignedStatement::default()));
    assert!(
        read_submit(request("", statement.clone()))
            .unwrap()
            .tx_id
            .is_none()
    );
    assert!(
        read_submit(request("tx", statement))
            .unwrap()
            .tx_id
            .is_some()
    );
    let max = read_submit(request("tx", Some(Vote::Data(vec![0; 1024])))).unwrap();
    assert_eq!(max.wait, Wait::Recorded);
}

#[test]
fn timeouts_are_read_as_the_protocol_writes_them() {
    for (text, expected) in [
        ("1H", Some(Duration::from_secs(3600))),
        ("2M", Some(Duration::from_secs(120))),
        ("3S", Some(Duration::from_secs(3))),
        ("250m", Some(Duration::from_millis(250))),
        ("5u", Some(Duration::from_micros(5))),
        ("99999999n", Some(Duration::from_nanos(99_999_999))),
        ("", None),
        ("S", None),
        ("1", None),
        ("1s", None),
        ("-1S", None),
        ("123456789S", None),
        ("1é", None),
    ] {
        assert_eq!(parse_timeout(text), expected, "{text}");
    }
    let mut metadata = MetadataMap::new();
    assert_eq!(deadline(&metadata), DEADLINE);
    metadata.insert("grpc-timeout", "10S".parse().unwrap());
    assert_eq!(deadline(&metadata), Duration::from_millis(9500));
    metadata.insert("grpc-timeout", "100m".parse().unwrap());
    assert_eq!(deadline(&metadata), Duration::from_millis(90));
}
