//! Sends HTTP requests with exactly the headers that a test names.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use super::PATIENCE;

/// The connection, from which the body can be read, and the head of the answer.
pub(crate) type Answer = (BufReader<TcpStream>, String);

/// Sends a request. `line` has the method and the path, and each header ends with CRLF.
pub(crate) fn send(host: &str, line: &str, headers: &str, body: &[u8]) -> io::Result<Answer> {
    let mut stream = TcpStream::connect(host)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let size = body.len();
    let head = format!("{line} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {size}\r\n{headers}");
    stream.write_all(&[head.as_bytes(), b"\r\n", body].concat())?;
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head)? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, head));
        }
    }
    Ok((stream, head))
}

/// Returns the head and the body of a page.
pub(crate) fn get(host: &str, path: &str) -> io::Result<String> {
    let (body, head) = send(host, &format!("GET {path}"), "", &[])?;
    Ok(head + &io::read_to_string(body)?)
}
