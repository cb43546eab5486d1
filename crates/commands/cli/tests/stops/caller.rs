//! A program that calls a node with the Rust SDK.

use std::time::Duration;

use quorate_client::Client;
use quorate_console::contexts::Contexts;
use tokio::runtime::Runtime;

use super::server::{Account, Server};

pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Caller {
    pub(super) client: Client,
    pub(super) runtime: Runtime,
}

impl Caller {
    /// Without a name, the caller has the TLS certificate of the server's context.
    pub(super) fn new(server: &Server, account: Account, name: Option<&str>) -> Self {
        let contexts = Contexts::load(&server.trustee.home.contexts()).expect("the contexts");
        let context = contexts.named(&format!("club-{}", server.trustee.name));
        let mut context = context
            .and_then(|it| it.on(account.name))
            .expect("a context");
        if let Some(name) = name {
            context.cert = server.path(&format!("own/{name}.crt"));
            context.key = server.path(&format!("own/{name}.key"));
        }
        let runtime = Runtime::new().expect("a runtime");
        let client = {
            let _inside = runtime.enter();
            quorate_console::client::open(&context, CALL_TIMEOUT).expect("a client")
        };
        Self { client, runtime }
    }
}
