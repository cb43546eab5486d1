//! `quorate ui` serves the web pages and the HTTP API on the loopback interface, for a single user.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use clap::Args;
use quorate_gateway::{Access, Gateway, Node, new_token};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::client::channel;
use crate::failure::{Failure, Outcome};
use crate::operator::{Operator, as_operator};
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};
use crate::signals;

const EXAMPLES: &str = "\
Examples:
  quorate ui
  quorate ui --node node3 --jaeger-url http://localhost:16686
  quorate ui --port 8000 --no-open        for use with `ssh -L 8000:127.0.0.1:8000`

The server listens on 127.0.0.1 only. It calls the node with the context's operator certificate,
or with the client certificate if the context has no operator certificate. The printed link
works only once. Use the printed token for curl or for a second browser.";

/// Show the cluster in a browser, and serve its HTTP API on this machine
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct UiArgs {
    /// The port to listen on. 0 picks a free port
    #[arg(long, default_value_t = 0)]
    port: u16,

    /// Print the link, but do not open a browser
    #[arg(long)]
    no_open: bool,

    #[command(flatten)]
    jaeger: JaegerArg,

    #[command(flatten)]
    remote: RemoteArgs,
}

#[derive(Debug, Args)]
pub(crate) struct JaegerArg {
    /// The URL of the Jaeger UI. If it is given, each ballot's page links to its trace
    #[arg(long, value_name = "URL", env = "QUORATE_JAEGER_URL", value_parser = web_address)]
    pub(crate) jaeger_url: Option<String>,
}

fn web_address(text: &str) -> Result<String, &'static str> {
    match text.starts_with("http://") || text.starts_with("https://") {
        true => Ok(text.trim_end_matches('/').to_owned()),
        false => Err("the URL must begin with http:// or https://"),
    }
}

/// Pages that are served until this is dropped.
pub(crate) struct Ui {
    url: String,
    pub(crate) link: String,
    token: String,
    _server: JoinSet<std::convert::Infallible>,
}

impl Ui {
    pub(crate) async fn start(
        target: Target,
        port: u16,
        jaeger_url: Option<String>,
    ) -> Outcome<Self> {
        let (target, is_operator) = match as_operator(target.clone()) {
            // For a certificate that was given with --cert, ask the node whether it is an
            // operator's.
            Ok(operator) if operator.context.cert == target.context.cert => {
                match Operator::connect(&operator)?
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
        let node = Node::new(target.name, channel(&target.context)?, is_operator);
        let (link, token) = (
            new_token().map_err(Failure::failed)?,
            new_token().map_err(Failure::failed)?,
        );
        let mut access = Access::default();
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

    pub(crate) fn json(&self) -> Value {
        json!({ "url": self.url, "link": self.link, "token": self.token })
    }
}

pub(crate) async fn run(args: UiArgs, out: Out) -> Outcome {
    let told_to_stop = signals::until_told_to_stop();
    let ui = Ui::start(args.remote.target()?, args.port, args.jaeger.jaeger_url).await?;
    out.json(&ui.json());
    out.line(format!("open (once)  {}", out.bold(&ui.link)));
    out.line(format!(
        "or           curl -H 'Authorization: Bearer {}' {}/v1/ballots",
        ui.token, ui.url
    ));
    out.line("Press Ctrl-C to stop.");
    if !args.no_open && out.is_live() {
        open(ui.link.clone());
    }
    told_to_stop.await;
    Ok(())
}

/// Opens the desktop's browser, if there is one: a text browser would use the link up unseen.
fn open(link: String) {
    let has_desktop = ["DISPLAY", "WAYLAND_DISPLAY"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    let program = match cfg!(target_os = "macos") {
        true => "open",
        false if has_desktop => "xdg-open",
        false => return,
    };
    std::thread::spawn(move || {
        Command::new(program)
            .arg(link)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
    });
}
