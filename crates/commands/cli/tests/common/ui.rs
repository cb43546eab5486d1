//! Runs the web pages and the HTTP API for a test.

use std::io::{BufRead as _, BufReader, read_to_string};
use std::process::Stdio;

use prost::Message as _;
use quorate_review::exact;
use quorate_wire::v1::Payment;
use serde_json::Value;

use super::http::{self, Answer};
use super::{Home, Running};

/// `quorate ui` for the first node.
pub(crate) struct Ui {
    pub(crate) process: Running,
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
            process,
            address,
            token: text("token"),
        }
    }

    pub(crate) fn get(&self, path: &str, headers: &str) -> Answer {
        self.send("GET", path, headers, &[])
    }

    pub(crate) fn send(&self, method: &str, path: &str, headers: &str, body: &[u8]) -> Answer {
        http::send(&self.address, &format!("{method} {path}"), headers, body).expect("an answer")
    }

    /// Returns the body of a page.
    pub(crate) fn page(&self, path: &str) -> String {
        read_to_string(self.get(path, &self.bearer()).0).expect("a page")
    }

    /// Posts a body of a content type, and returns the body of the answer.
    pub(crate) fn post(&self, path: &str, kind: &str, body: impl AsRef<[u8]>) -> String {
        let headers = format!("{}Content-Type: {kind}\r\n", self.bearer());
        read_to_string(self.send("POST", path, &headers, body.as_ref()).0).expect("a body")
    }

    /// Posts a form whose fields are written as in a URL.
    pub(crate) fn submit(&self, path: &str, fields: &str) -> String {
        self.post(path, "application/x-www-form-urlencoded", fields)
    }

    /// Posts a form with a file.
    pub(crate) fn upload(&self, path: &str, fields: &[(&str, &str)], file: &[u8]) -> String {
        let head =
            |name| format!("--cut\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
        let fields = fields
            .iter()
            .map(|(name, text)| head(*name) + text + "\r\n");
        let start = String::from_iter(fields) + &head("file");
        let body = [start.as_bytes(), file, b"\r\n--cut--\r\n"].concat();
        self.post(path, "multipart/form-data; boundary=cut", body)
    }

    /// Ticks requests in the inbox, and returns the review for their approval.
    pub(crate) fn review(&self, requests: &[&Payment]) -> String {
        let pick = |it: &&Payment| format!("pick={}&", hex::encode(exact(it, "").encode_to_vec()));
        self.submit(
            "/review",
            &(String::from_iter(requests.iter().map(pick)) + "act=approve"),
        )
    }

    /// Presses the button of a review page. `ticked` is what a ticked box adds to the form.
    pub(crate) fn confirm(&self, page: &str, ticked: &str) -> String {
        self.confirm_at("/confirm", page, ticked)
    }

    /// The same for a form that is sent to one of several accounts.
    pub(crate) fn confirm_at(&self, path: &str, page: &str, ticked: &str) -> String {
        let fields = page.split("<input type=\"hidden\" name=\"").skip(1);
        let fields =
            fields.filter_map(|it| Some(it.split_once("\">")?.0.replace("\" value=\"", "=") + "&"));
        self.submit(path, &(fields.collect::<String>() + ticked))
    }

    pub(crate) fn bearer(&self) -> String {
        format!("Authorization: Bearer {}\r\n", self.token)
    }
}
