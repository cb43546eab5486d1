//! A webhook's receiver that refuses every message until a test opens it.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::Value;

use crate::common::PATIENCE;

#[derive(Default)]
struct Events {
    is_open: bool,
    refused: Vec<Value>,
    accepted: Vec<Value>,
    /// The whole messages, which are all that the format for Slack has.
    texts: Vec<String>,
}

pub(crate) struct Receiver {
    pub(crate) url: String,
    events: Arc<Mutex<Events>>,
}

impl Receiver {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/hook", listener.local_addr().expect("a port"));
        let events = Arc::<Mutex<Events>>::default();
        let shared = Arc::clone(&events);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A node that is killed leaves its message unfinished.
                let _ = answer(stream, &shared);
            }
        });
        Self { url, events }
    }

    pub(crate) fn open(&self) {
        self.events.lock().expect("the events").is_open = true;
    }

    pub(super) fn refused(&self) -> Vec<Value> {
        self.events.lock().expect("the events").refused.clone()
    }

    pub(crate) fn texts(&self) -> Vec<String> {
        self.events.lock().expect("the events").texts.clone()
    }

    pub(crate) fn accepted(&self) -> Vec<Value> {
        self.events.lock().expect("the events").accepted.clone()
    }
}

fn answer(stream: TcpStream, events: &Mutex<Events>) -> io::Result<()> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut stream = BufReader::new(stream);
    let mut length = 0;
    for line in stream.by_ref().lines() {
        let line = line?.to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(number) = line.strip_prefix("content-length: ") {
            length = number.parse().expect("a length");
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body)?;
    let message: Value = serde_json::from_slice(&body)?;
    let posted = message["data"]["events"].as_array().into_iter().flatten();

    let mut events = events.lock().expect("the events");
    let status = if events.is_open {
        events.accepted.extend(posted.cloned());
        events.texts.push(message.to_string());
        "200 OK"
    } else {
        events.refused.extend(posted.cloned());
        "503 Service Unavailable"
    };
    write!(
        stream.get_mut(),
        "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    )
}
