//! Tests of the deadlines of calls.

use quorate_node_common::shared::mailbox::Mailbox;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_question_to_a_node_that_is_stuck_ends() {
    let (mailbox, _nobody_reads) = Mailbox::new();
    let asked = in_time(mailbox.look(|_, _| ())).await;
    assert!(matches!(asked, Err(ApiError::DeadlineExceeded)));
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
