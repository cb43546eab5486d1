//! Implements a minimal blocking HTTP client for local test servers, with one request per
//! connection. It needs no async runtime, so any test code can call it.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

/// How long one question may take: etcd itself gives up after 5 s or more.
const PATIENCE: Duration = Duration::from_secs(15);

/// Sends JSON to a port of 127.0.0.1; gives the status and the body of the answer.
/// `headers` are whole lines.
pub(crate) fn post(
    port: u16,
    path: &str,
    headers: &str,
    body: &str,
) -> std::io::Result<(u16, String)> {
    let length = body.len();
    let head = format!(
        "POST {path} HTTP/1.0\r\nContent-Type: application/json\r\n{headers}Content-Length: {length}\r\n\r\n"
    );
    exchange(port, &(head + body))
}

/// Asks a port of 127.0.0.1 for a page; gives the status and the body of the answer.
#[cfg(feature = "servers")]
pub(crate) fn get(port: u16, path: &str) -> std::io::Result<(u16, String)> {
    exchange(port, &format!("GET {path} HTTP/1.0\r\n\r\n"))
}

fn exchange(port: u16, request: &str) -> std::io::Result<(u16, String)> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    stream.write_all(request.as_bytes())?;
    // HTTP/1.0: the answer ends with the connection.
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let odd = || std::io::Error::other(format!("not a valid HTTP response: {answer:?}"));
    let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(odd)?;
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    Ok((status.ok_or_else(odd)?, body.to_owned()))
}
