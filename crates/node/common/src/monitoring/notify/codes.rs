//! Writes the message that tells a person what their passkey has signed, with its confirmation code.

use serde_json::json;

use super::message::{inert, rfc3339};
use super::payees::{MOST_BYTES, for_slack};
use super::{Format, Message, Sender};

/// Slack refuses a section of more than 3,000 characters.
const SECTION_BYTES: usize = 2_900;

/// What a message is about. It has no `Debug`, because the code must not reach the log output.
pub struct CodeNotice<'a> {
    /// Who is approving.
    pub person: &'a str,
    /// The only request's id, or the number of requests.
    pub subject: &'a str,
    /// What the requests do.
    pub lines: &'a [String],
    /// The code that confirms the approval.
    pub code: &'a str,
    /// When the passkey's signature arrived, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// Joins lines to Slack's sections, and continues a longer line in the next one.
fn sections(lines: &[String]) -> Vec<String> {
    let mut all = Vec::<String>::new();
    for line in lines {
        match all.last_mut() {
            Some(last) if inert(last).len() + inert(line).len() < SECTION_BYTES => {
                *last += &format!("\n{line}");
            }
            _ if inert(line).len() < SECTION_BYTES => all.push(line.clone()),
            _ => {
                // Escaping can make a text five times as long.
                let letters = Vec::from_iter(line.chars());
                all.extend(letters.chunks(SECTION_BYTES / 5).map(String::from_iter));
            }
        }
    }
    all
}

impl CodeNotice<'_> {
    /// Returns `None` if the lines do not fit into one message. A message never leaves any out.
    pub fn message(&self, format: Format, sender: &Sender<'_>) -> Option<Message> {
        let bytes = self.lines.iter().map(|line| inert(line).len() + 1);
        if bytes.sum::<usize>() > MOST_BYTES {
            return None;
        }
        let Self {
            person,
            subject,
            code,
            ..
        } = self;
        // A phone's preview shows the first line, so nobody gets the code without the rest.
        let mut parts = vec![format!(
            "{person} is approving {subject} in {}:",
            sender.place()
        )];
        parts.extend(sections(self.lines));
        parts.push(format!(
            "If that is what you meant, {person}, enter {code}. Otherwise enter nothing, and tell your operator."
        ));
        let body = match format {
            Format::Slack => for_slack(&parts),
            Format::Json => json!({
                "type": "approval.pending",
                "timestamp": rfc3339(self.time_ms),
                "data": {
                    "cluster": sender.cluster,
                    "cluster_id": sender.cluster_id,
                    "account": sender.account.unwrap_or_default(),
                    "node_id": sender.node_id,
                    "person": person,
                    "text": parts.join("\n"),
                },
            }),
        };
        Some(Message {
            id: format!("msg_{}", hex::encode(rand::random::<[u8; 16]>())),
            body: body.to_string(),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_message_is_whole_within_slacks_limits_or_is_not_written() {
        let write = |lines: &[String]| {
            let notice = CodeNotice {
                person: "ann",
                subject: "a",
                lines,
                code: "K7QM-4XPD",
                time_ms: 0,
            };
            notice.message(Format::Slack, &Sender::default())
        };
        for lines in [
            vec!["x".repeat(9_999)],
            vec!["x&".repeat(1_600)],
            vec!["x".to_owned(); 5_000],
        ] {
            let body: Value = serde_json::from_str(&write(&lines).unwrap().body).unwrap();
            assert!(!body["text"].as_str().unwrap().contains("K7QM"));
            let blocks = body["blocks"].as_array().unwrap();
            let texts = blocks.iter().map(|it| it["text"]["text"].as_str().unwrap());
            assert!(blocks.len() <= 50 && texts.clone().all(|text| text.len() <= 3_000));
            let shown = String::from_iter(texts).matches('x').count();
            assert_eq!(shown, lines.concat().matches('x').count());
        }
        assert!(write(&["x".repeat(10_000)]).is_none());
    }
}
