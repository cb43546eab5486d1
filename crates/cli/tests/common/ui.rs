//! Runs the web pages and the HTTP API for a test.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;

use serde_json::Value;

use super::{Home, PATIENCE, Running};

/// `quorate ui` for the first node.
pub(crate) struct Ui {
    _process: Running,
    pub(crate) address: String,
    pub(crate) token: String,
}

impl Ui {
    pub(crate) fn start(home: &Home) -> Self {
        Self::start_with(home, &[])
    }

    pub(crate) fn start_with(home: &Home, flags: &[&str]) -> Self {
        let mut command = home.command();
        command
            .args(["ui", "--port", "0", "--no-open", "--json"])
            .args(flags)
            .stdout(Stdio::piped());
        let mut process = Running(command.spawn().expect("the binary runs"));
        let mut line = String::new();
        let stdout = process.0.stdout.take().expect("a pipe");
        BufReader::new(stdout).read_line(&mut line).expect("a line");
        let said: Value = serde_json::from_str(&line).expect("JSON");
        let text = |name: &str| said[name].as_str().expect("a text").to_owned();
        let address = text("url").trim_start_matches("http://").to_owned();
        Self {
            _process: process,
            address,
            token: text("token"),
        }
    }

    /// Sends a request, and returns the connection and the head of the answer.
    pub(crate) fn get(&self, path: &str, headers: &str) -> (BufReader<TcpStream>, String) {
        self.send("GET", path, headers, "")
    }

    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        headers: &str,
        body: impl AsRef<[u8]>,
    ) -> (BufReader<TcpStream>, String) {
        let mut stream = TcpStream::connect(&self.address).expect("the gateway");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        let (host, length) = (&self.address, body.as_ref().len());
        write!(
            stream,
            "{method} {path} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {length}\r\n{headers}\r\n"
        )
        .expect("a request");
        stream.write_all(body.as_ref()).expect("a body");
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            assert!(
                stream.read_line(&mut head).expect("an answer") > 0,
                "{head}"
            );
        }
        (stream, head)
    }

    /// Returns the body of a page.
    pub(crate) fn page(&self, path: &str) -> String {
        let mut text = String::new();
        self.get(path, &self.bearer())
            .0
            .read_to_string(&mut text)
            .expect("a page");
        text
    }

    /// Posts a body of a content type, and returns the body of the answer.
    pub(crate) fn post(&self, path: &str, kind: &str, body: impl AsRef<[u8]>) -> String {
        let (headers, mut text) = (
            format!("{}Content-Type: {kind}\r\n", self.bearer()),
            String::new(),
        );
        self.send("POST", path, &headers, body)
            .0
            .read_to_string(&mut text)
            .expect("a body");
        text
    }

    pub(crate) fn bearer(&self) -> String {
        format!("Authorization: Bearer {}\r\n", self.token)
    }
}
