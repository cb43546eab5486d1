//! Writes the configurations and the contexts of a dry run's trustees. Each run writes them anew, from
//! its own flags.

use std::net::{Ipv4Addr, TcpListener};

use quorate_crypto::file;
use quorate_node::config::{Kind, keys};

use super::{CONTEXTS, Run, TRUSTEES, advice, bitcoin};
use crate::chains::{Chain, Place};
use crate::config_file::{self, Setting, path, text};
use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, Outcome};

/// Reads one value of `--set`.
pub(super) fn parse_setting(given: &str) -> Result<Setting, String> {
    let form = "must be chain.KEY=VALUE, for example chain.fee_rate=20";
    let (name, value) = given.split_once('=').ok_or(form)?;
    let name = name.trim();
    let key = keys().find(|key| key.name == name && key.section() == "chain");
    let key = key.ok_or_else(|| format!("{name} is not a key of the section chain. It {form}"))?;
    if let Some(argument) = advice::argument_for(name) {
        return Err(format!("a dry run sets {name} with {argument}"));
    }
    Ok(match key.kind {
        Kind::List => {
            let items = Vec::from_iter(value.split(',').map(str::trim));
            (name.into(), items.into())
        }
        // A configuration accepts numbers in quotes.
        _ => text(name, value.trim()),
    })
}

fn free_ports() -> Outcome<Vec<u16>> {
    // All three are held at once, so that they differ.
    let free = TRUSTEES.map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
    let ports = free
        .iter()
        .map(|socket| Some(socket.as_ref().ok()?.local_addr().ok()?.port()));
    ports
        .collect::<Option<_>>()
        .ok_or_else(|| Failure::failed("cannot find a free port on 127.0.0.1"))
}

impl Run {
    /// Writes each node's configuration and context, and returns their ports.
    pub(super) async fn configure(&self, cluster_id: &str) -> Outcome<Vec<u16>> {
        let urls = Vec::from_iter(self.args.urls());
        self.write("rpc.urls", &format!("{}\n", urls.join("\n")))?;
        let ports = free_ports()?;
        let mut contexts = Contexts {
            current: Some(TRUSTEES[0].into()),
            ..Contexts::default()
        };
        for (name, port) in TRUSTEES.into_iter().zip(&ports) {
            let address = format!("127.0.0.1:{port}");
            let peers = TRUSTEES.into_iter().zip(&ports);
            let peers = peers.filter(|(other, _)| *other != name);
            let peers = peers.map(|(other, port)| format!("{other}@127.0.0.1:{port}"));
            let mut settings = self.node_settings(name, &address, peers.collect(), cluster_id);
            settings.extend(self.chain_settings(name));
            let config = config_file::with("", &settings).map_err(Failure::failed)?;
            self.write(&format!("{name}.toml"), &config)?;
            let context = self.context(name, address).await?;
            contexts.contexts.insert(name.into(), context);
        }
        contexts.save(&self.dir.join(CONTEXTS))?;
        Ok(ports)
    }

    fn write(&self, name: &str, text: &str) -> Outcome {
        file::write_atomic(&self.dir.join(name), text.as_bytes(), file::SECRET)
            .map_err(Failure::failed)
    }

    fn node_settings(
        &self,
        name: &str,
        address: &str,
        peers: Vec<String>,
        cluster_id: &str,
    ) -> Vec<Setting> {
        let shared = |key: &str, file: &str| path(key, &self.dir.join(file));
        let own = |key: &str, ending: &str| shared(key, &format!("{name}{ending}"));
        vec![
            text("node.node_id", name),
            text("node.listen_addr", address),
            text("node.health_addr", "127.0.0.1:0"),
            own("node.data_dir", "-data"),
            own("keys.vote_key_path", "-vote.key"),
            own("keys.node_key_path", "-node.key"),
            own("keys.chain_key_path", "-chain.key"),
            shared("mtls.ca_cert_path", "ca.crt"),
            own("mtls.clients_ca_path", "-clients-ca.crt"),
            own("mtls.node_cert_path", ".crt"),
            own("mtls.node_key_path", ".key"),
            ("network.bootstrap_peers".into(), peers.into()),
            shared("storage.embedded_dir", "shared"),
            text("consensus.cluster_id", cluster_id),
            shared("consensus.rules_path", "genesis.rules"),
            shared("chain.endpoints_path", "rpc.urls"),
        ]
    }

    /// The network's presets, and then the flags, which replace them. The first node pays for gas.
    fn chain_settings(&self, name: &str) -> Vec<Setting> {
        let args = &self.args;
        let mut settings = self.place().preset_settings();
        let mut files = vec![
            ("chain.ca_path", &args.files.rpc_ca_path),
            ("chain.cookie_path", &args.files.rpc_cookie_path),
        ];
        if name == TRUSTEES[0] {
            files.push(("chain.wallet_key_path", &args.wallet));
            files.push(("chain.wallet_password_path", &args.password_file));
        }
        for (key, file) in files {
            settings.extend(file.as_ref().map(|file| path(key, file)));
        }
        let mut numbers = vec![
            ("chain.max_fee_gwei", args.max_fee_gwei),
            ("chain.priority_fee", args.priority_fee),
        ];
        if self.chain == Chain::Bitcoin {
            numbers.extend(bitcoin::SETTINGS.map(|(key, value)| (key, Some(value))));
        }
        for (key, number) in numbers {
            settings.extend(number.map(|number| (key.to_owned(), number.into())));
        }
        settings.extend(args.set.iter().cloned());
        settings
    }

    pub(super) fn place(&self) -> Place {
        let chain_id = || self.args.chain_id.to_string();
        Place(
            self.chain,
            self.args.network.clone().unwrap_or_else(chain_id),
        )
    }

    /// A context with an operator's certificate, because advice can name an operator's command.
    async fn context(&self, name: &str, endpoint: String) -> Outcome<Context> {
        let file = |ending: &str| self.dir.join(format!("{name}-{ending}"));
        if !file("operator.crt").exists() {
            let issue = format!(
                "certs issue --name {name}-operator --role operator --node-id {name} --dir ."
            );
            self.quorate(&issue, &[]).await?;
        }
        Ok(Context {
            endpoint,
            cacert: self.dir.join("ca.crt"),
            cert: file("app.crt"),
            key: file("app.key"),
            operator_cert: Some(file("operator.crt")),
            operator_key: Some(file("operator.key")),
            ..Context::default()
        })
    }
}
