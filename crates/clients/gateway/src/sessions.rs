//! The cookie of a browser that has signed in. It names a session, which expires and can be ended.
//!
//! The node keeps the sessions of people with passkeys. The gateway keeps those that a token has
//! started, so they end when it restarts.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::http::{HeaderMap, header};
use blake3::{Hash, hash};
use parking_lot::Mutex;

use crate::node::Caller;

/// How long a session lasts. The node's sessions last as long.
const LIFETIME: Duration = Duration::from_secs(12 * 3_600);

/// The most sessions that tokens have started. A further one ends the oldest.
const MOST: usize = 10_000;

/// Begins the cookie of a session that the node keeps. No token can contain it.
pub(crate) const OF_PERSON: &str = "person:";

pub(crate) struct Sessions {
    /// The cookie's name. It contains the port, because browsers keep cookies per host only.
    name: String,
    is_tls: bool,
    open: Mutex<HashMap<Hash, (SystemTime, Arc<Caller>)>>,
}

impl Sessions {
    pub(crate) fn new(port: u16, is_tls: bool) -> Self {
        Self {
            name: format!("quorate-{port}"),
            is_tls,
            open: Mutex::default(),
        }
    }

    pub(crate) fn start(&self, secret: &str, caller: Arc<Caller>) {
        let mut open = self.open.lock();
        let oldest = open.iter().min_by_key(|(_, it)| it.0).map(|it| *it.0);
        if let Some(oldest) = oldest.filter(|_| open.len() >= MOST) {
            open.remove(&oldest);
        }
        open.insert(
            hash(secret.as_bytes()),
            (SystemTime::now() + LIFETIME, caller),
        );
    }

    pub(crate) fn find(&self, secret: &str, now: SystemTime) -> Option<Arc<Caller>> {
        let (expires, caller) = self.open.lock().get(&hash(secret.as_bytes()))?.clone();
        (now < expires).then_some(caller)
    }

    pub(crate) fn end(&self, secret: &str) {
        self.open.lock().remove(&hash(secret.as_bytes()));
    }

    /// The values of this gateway's cookie in a request. A browser sends at most a few.
    pub(crate) fn cookies<'a>(&self, headers: &'a HeaderMap) -> Vec<&'a str> {
        // Other applications on the same host set cookies too, and theirs need not be ASCII.
        let all = headers.get_all(header::COOKIE).iter();
        let all = all.flat_map(|value| value.as_bytes().split(|byte| *byte == b';'));
        let all = all.filter_map(|cookie| str::from_utf8(cookie).ok());
        all.filter_map(|it| it.trim().strip_prefix(&self.name)?.strip_prefix('='))
            .take(4)
            .collect()
    }

    /// The `Set-Cookie` header for a session, or for none. Without `Path`, the cookie covers the
    /// directory of `/enter`, with any prefix of a proxy.
    pub(crate) fn set_cookie(&self, value: Option<&str>) -> [(header::HeaderName, String); 1] {
        let (secure, seconds) = (
            if self.is_tls { "; Secure" } else { "" },
            value.map_or(0, |_| LIFETIME.as_secs()),
        );
        let (name, value) = (&self.name, value.unwrap_or_default());
        [(
            header::SET_COOKIE,
            format!("{name}={value}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"),
        )]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_expires() {
        let sessions = Sessions::new(1, true);
        sessions.start("secret", Caller::new(String::new(), Vec::new(), false));
        let works = |later| sessions.find("secret", SystemTime::now() + later).is_some();
        assert!(works(LIFETIME / 2) && !works(LIFETIME));
    }
}
