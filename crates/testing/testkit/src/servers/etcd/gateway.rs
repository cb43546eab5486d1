//! Sends requests to etcd's JSON gateway.

use serde_json::Value;

use crate::servers::http;

/// Sends a request to the gateway on this port of 127.0.0.1.
///
/// # Errors
/// A human-readable message if the connection fails, no answer arrives, or etcd refuses the
/// request.
pub(super) fn ask(
    port: u16,
    path: &str,
    body: &Value,
    token: Option<&str>,
) -> Result<Value, String> {
    let body = body.to_string();
    let token = token.map_or(String::new(), |token| format!("Authorization: {token}\r\n"));
    let answer = http::post(port, path, &token, &body);
    let (status, answer) = answer.map_err(|error| error.to_string())?;
    if status != 200 {
        return Err(answer.trim().to_owned());
    }
    serde_json::from_str(&answer).map_err(|error| format!("{path} answers {answer:?}: {error}"))
}

/// Whether this member answers, and has a quorum.
pub(super) fn healthy(port: u16) -> bool {
    http::get(port, "/health").is_ok_and(|(status, _)| status == 200)
}

/// Bytes as the gateway wants them in JSON.
pub(super) fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for three in bytes.chunks(3) {
        let mut bits = 0;
        for at in 0..3 {
            bits = bits << 8 | u32::from(three.get(at).copied().unwrap_or(0));
        }
        for at in 0..4 {
            let digit = DIGITS[(bits >> (18 - 6 * at)) as usize & 63];
            text.push(if at > three.len() { '=' } else { digit.into() });
        }
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn base64_is_that_of_rfc_4648() {
        let pairs = [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v")];
        for (plain, encoded) in pairs.into_iter().chain([("foob\u{7f}", "Zm9vYn8=")]) {
            assert_eq!(super::base64(plain.as_bytes()), encoded);
        }
    }
}
