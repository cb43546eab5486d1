//! `quorate gateway` serves the pages and the HTTP API over TLS, to the callers that its
//! configuration file names.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorate_crypto::file::read_secret_text;
use quorate_gateway::{Access, Gateway, Tls};
use quorate_telemetry::LogSettings;
use quorate_ui::{JaegerArg, accounts};
use serde::Deserialize;
use serde_json::json;
use tokio::net::TcpListener;

use crate::contexts::Contexts;
use crate::failure::{Failure, Outcome};
use crate::files::read_text;
use crate::operator::as_operator;
use crate::output::Out;
use crate::remote::Target;
use crate::{signals, systemd};

const EXAMPLES: &str = r#"Example:
  quorate gateway --config gateway.toml

gateway.toml looks like this. Relative paths count from its directory.

  listen_addr = "0.0.0.0:8443"
  cert_path = "gateway.crt"
  key_path = "gateway.key"
  clients_ca_path = "staff-ca.crt"   # only for callers with certificates

  [people]                           # lets people sign in with passkeys: `quorate people`
  context = "gateway"                # a reader's certificate is enough

  [callers.shop]
  token_path = "shop.token"          # openssl rand -hex 24; mode 0600
  context = "node1"                  # calls with this context's client certificate

  [callers.alice]
  cert_path = "alice.crt"
  context = "node1"
  operator = true                    # calls with the context's operator certificate instead"#;

/// Serve the pages and the HTTP API to others, with TLS
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GatewayArgs {
    /// The file that says where to listen and who may call
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    #[command(flatten)]
    jaeger: JaegerArg,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
    listen_addr: SocketAddr,
    cert_path: PathBuf,
    key_path: PathBuf,
    clients_ca_path: Option<PathBuf>,
    people: Option<People>,
    callers: Option<BTreeMap<String, Caller>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct People {
    context: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Caller {
    token_path: Option<PathBuf>,
    cert_path: Option<PathBuf>,
    context: String,
    #[serde(default)]
    operator: bool,
}

impl Config {
    fn access(&self, dir: &Path) -> Outcome<Access> {
        let (contexts, mut access) = (Contexts::load(&Contexts::path()?)?, Access::default());
        // Callers share channels, because a node accepts only a few connections per certificate.
        let mut channels = BTreeMap::new();
        for (name, caller) in self.callers.iter().flatten() {
            let mut target = Target {
                name: caller.context.clone(),
                trustee_name: None,
                context: contexts.named(&caller.context)?.clone(),
                timeout: Duration::ZERO,
            };
            if caller.operator {
                target = as_operator(target)?;
            }
            let nodes = channels
                .entry((target.name, caller.operator))
                .or_insert(accounts(&target.context)?);
            let node = quorate_gateway::Caller::new(name.clone(), nodes.clone(), caller.operator);
            let allowed = match (&caller.token_path, &caller.cert_path, &self.clients_ca_path) {
                (Some(path), None, _) => access.allow_token(
                    read_secret_text(&dir.join(path))
                        .map_err(Failure::usage)?
                        .trim(),
                    node,
                ),
                (None, Some(path), Some(_)) => {
                    access.allow_certificate(&read_text(&dir.join(path))?, node)
                }
                (None, Some(_), None) => {
                    Err("name the CA of its certificate in clients_ca_path".into())
                }
                _ => Err("give either token_path or cert_path".into()),
            };
            allowed.map_err(|why| Failure::usage(format!("callers.{name}: {why}")))?;
        }
        match &self.people {
            Some(People { context }) => {
                let nodes = accounts(contexts.named(context)?)?;
                access.allow_people(quorate_gateway::Caller::new("people".into(), nodes, false));
            }
            None if self.callers.is_none() => {
                return Err(Failure::usage("the configuration lets nobody in")
                    .hint("add a section [people] or [callers.NAME]"));
            }
            None => {}
        }
        Ok(access)
    }

    fn tls(&self, dir: &Path) -> Outcome<Tls> {
        let key = read_secret_text(&dir.join(&self.key_path)).map_err(Failure::usage)?;
        let ca = self
            .clients_ca_path
            .as_ref()
            .map(|path| read_text(&dir.join(path)))
            .transpose()?;
        Tls::new(&read_text(&dir.join(&self.cert_path))?, &key, ca.as_deref())
            .map_err(Failure::usage)
    }
}

pub(crate) async fn run(args: GatewayArgs, out: Out) -> Outcome {
    // Catch signals before anything can wait, because process 1 of a container never gets a signal
    // for which it has no handler.
    let told_to_stop = signals::until_told_to_stop();
    tokio::select! {
        failed = serve(args, out) => failed,
        _ = told_to_stop => Ok(()),
    }
}

/// A gateway whose files have been read.
struct LoadedGateway {
    config: Config,
    gateway: Gateway,
}

fn load(args: GatewayArgs) -> Outcome<LoadedGateway> {
    let config: Config = toml::from_str(&read_text(&args.config)?).map_err(|error| {
        Failure::usage(format!("{}: {error}", args.config.display()))
            .hint("`quorate gateway --help` shows such a file")
    })?;
    let dir = args.config.parent().unwrap_or(Path::new(""));
    let gateway = Gateway {
        access: config.access(dir)?,
        tls: Some(config.tls(dir)?),
        jaeger_url: args.jaeger.jaeger_url,
    };
    Ok(LoadedGateway { config, gateway })
}

async fn serve(args: GatewayArgs, out: Out) -> Outcome {
    let loading = tokio::task::spawn_blocking(move || load(args));
    let LoadedGateway { config, gateway } = loading.await.map_err(Failure::failed)??;
    let _log = quorate_telemetry::init(&LogSettings::default()).map_err(Failure::usage)?;
    let listener = TcpListener::bind(config.listen_addr)
        .await
        .map_err(|error| {
            Failure::failed(format!("cannot listen on {}: {error}", config.listen_addr))
                .hint("set listen_addr to another port")
        })?;
    let url = format!(
        "https://{}",
        listener.local_addr().map_err(Failure::failed)?
    );
    let callers: Vec<_> = config.callers.unwrap_or_default().into_keys().collect();
    out.json(&json!({ "url": url, "callers": callers }));
    let people = config.people.map(|_| "people with passkeys".to_owned());
    out.line(format!(
        "serving {url} for {}",
        Vec::from_iter(callers.into_iter().chain(people)).join(", ")
    ));
    systemd::serving();
    match gateway.serve(listener).await {}
}
