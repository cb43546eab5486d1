//! Serves the web pages on the loopback interface, for `quorate ui` and `quorate dev`.
//!
//! This crate joins the contexts of `console` to the server of `gateway`, so that neither of them
//! depends on the other.
//!
//! It must not define a page. Only the gateway of the development cluster may act as another
//! trustee.

use std::net::Ipv4Addr;
use std::sync::Arc;

use clap::Args;
use quorate_console::client::{Client, open};
use quorate_console::contexts::Context;
use quorate_console::failure::{Failure, Outcome};
use quorate_console::operator::as_operator;
use quorate_console::remote::Target;
use quorate_gateway::{Access, Caller, DEADLINE, Gateway, new_token};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// The flag that links the pages to Jaeger.
#[derive(Debug, Args)]
pub struct JaegerArg {
    /// The URL of the Jaeger UI. If it is given, each ballot's page links to its trace
    #[arg(long, value_name = "URL", env = "QUORATE_JAEGER_URL", value_parser = web_address)]
    pub jaeger_url: Option<String>,
}

fn web_address(text: &str) -> Result<String, &'static str> {
    match text.starts_with("http://") || text.starts_with("https://") {
        true => Ok(text.trim_end_matches('/').to_owned()),
        false => Err("the URL must begin with http:// or https://"),
    }
}

/// The name and a client of each account of a context, for the gateway. A single account needs no name.
///
/// # Errors
/// As [`open`].
pub fn accounts(context: &Context) -> Outcome<Vec<(String, quorate_client::Client)>> {
    let named = |it: Context| Ok((it.account.clone().unwrap_or_default(), open(&it, DEADLINE)?));
    context.each_account().into_iter().map(named).collect()
}

/// The caller for a context. It uses the operator's certificate if the context has one.
async fn caller(target: Target) -> Outcome<Arc<Caller>> {
    let (target, is_operator) = match as_operator(target.clone()) {
        // For a certificate that was given with --cert, ask the node whether it is an operator's.
        Ok(operator) if operator.context.cert == target.context.cert => {
            match Client::connect(&operator)?
                .info(quorate_wire::v1::InfoRequest {})
                .await
            {
                Err(failure) if failure.code() == Some(tonic::Code::PermissionDenied) => {
                    (target, false)
                }
                answer => answer.map(|_| (operator, true))?,
            }
        }
        Ok(operator) => (operator, true),
        Err(_) => (target, false),
    };
    let accounts = accounts(&target.context)?;
    Ok(Caller::new(target.name, accounts, is_operator))
}

/// Pages that are served until this is dropped.
pub struct Ui {
    /// The address of the server.
    pub url: String,
    /// A link that signs a browser in. It works only once.
    pub link: String,
    /// The bearer token for the HTTP API.
    pub token: String,
    _server: JoinSet<std::convert::Infallible>,
}

impl Ui {
    /// Starts serving the pages of this node. Port 0 picks a free port.
    pub async fn start(target: Target, port: u16, jaeger_url: Option<String>) -> Outcome<Self> {
        Self::serve(Access::default(), caller(target).await?, port, jaeger_url).await
    }

    /// Starts serving the pages of a test cluster on a free port. The user begins as the first
    /// trustee, and can act as each of them.
    pub async fn start_for_dev(trustees: Vec<Target>, jaeger_url: Option<String>) -> Outcome<Self> {
        let mut callers = Vec::new();
        for target in trustees {
            callers.push(caller(target).await?);
        }
        let first = callers.first().cloned();
        let first = first.ok_or_else(|| Failure::failed("the cluster has no node"))?;
        let mut access = Access::default();
        access.allow_acting_as_each(callers);
        Self::serve(access, first, 0, jaeger_url).await
    }

    async fn serve(
        mut access: Access,
        node: Arc<Caller>,
        port: u16,
        jaeger_url: Option<String>,
    ) -> Outcome<Self> {
        let (link, token) = (
            new_token().map_err(Failure::failed)?,
            new_token().map_err(Failure::failed)?,
        );
        access.allow_people(node.clone());
        access.allow_token(&token, node).map_err(Failure::failed)?;
        access.allow_link(&link, &token);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
            .await
            .map_err(|error| {
                Failure::failed(format!("port {port} cannot be used: {error}"))
                    .hint("give another --port, or leave it out to use a free port")
            })?;
        let url = format!("http://{}", listener.local_addr().map_err(Failure::failed)?);
        let mut server = JoinSet::new();
        server.spawn(
            Gateway {
                access,
                tls: None,
                jaeger_url,
            }
            .serve(listener),
        );
        Ok(Self {
            link: format!("{url}/enter?token={link}"),
            url,
            token,
            _server: server,
        })
    }

    /// Returns the address, the link and the token for `--json`.
    pub fn json(&self) -> Value {
        json!({ "url": self.url, "link": self.link, "token": self.token })
    }
}
