//! Reads the `[watcher.NAME]` and `[callback.NAME]` tables of a policy file, and the files that they
//! name. Nothing is sent to any server here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use quorate_chain::contracts::{ParameterKind, Watch};
use quorate_chains::CONTRACTS;
use quorate_crypto::file::read_secret_text;
use quorate_http::Endpoint;
use quorate_node_common::monitoring::notify::{Format, NotifySection, Webhook};
use serde::Deserialize;
use toml::Spanned;

use super::rules::is_name;
use super::values::{duration_ms, mask, parameter};
use super::{Any, Read, Reader, Text, wrong};
use crate::policy::callback::Callback;
use crate::policy::watcher::{Ids, Watcher};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WatcherTable {
    chain_id: u64,
    endpoints_path: Text,
    ca_path: Option<Text>,
    agree: Spanned<usize>,
    contract: Text,
    event: Text,
    #[serde(default)]
    only: BTreeMap<Text, Any>,
    from_block: u64,
    payee: Text,
    amount: Text,
    decimals: Spanned<u32>,
    asset: Text,
    #[serde(default)]
    mint: bool,
    every: Option<Text>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CallbackTable {
    url: Text,
    secret_path: Text,
    ca_path: Option<Text>,
    #[serde(default)]
    batches: bool,
}

impl Reader<'_> {
    fn program(&mut self, kind: &str, name: &Text) -> Read<String> {
        if !is_name(name.as_ref()) {
            return wrong(
                name,
                format!("a {kind}'s name must have 1 to 63 characters of A-Z a-z 0-9 . _ -"),
            );
        }
        let client = format!("{kind}:{}", name.as_ref());
        self.programs.insert(client.clone());
        Ok(client)
    }

    fn path(&mut self, text: &Text) -> PathBuf {
        let path = self.dir.join(text.as_ref());
        self.files.push(path.clone());
        path
    }

    fn endpoints(&mut self, table: &WatcherTable) -> Read<Vec<Endpoint>> {
        let at = &table.endpoints_path;
        let text = read_secret_text(&self.path(at)).or_else(|error| wrong(at, error))?;
        let urls = (1..)
            .zip(quorate_settings::lists::endpoints(&text))
            .map(|(number, url)| {
                url.parse().or_else(|why| {
                    wrong(
                        at,
                        format!("entry number {number} of that file is not valid: {why}"),
                    )
                })
            });
        let endpoints: Vec<Endpoint> = urls.collect::<Read<_>>()?;
        let hosts: BTreeSet<_> = endpoints
            .iter()
            .map(|it| it.to_string().to_lowercase())
            .collect();
        if hosts.len() < endpoints.len() {
            return wrong(
                at,
                "that file names one host twice, so one provider could agree with itself",
            );
        }
        match (1..=hosts.len()).contains(table.agree.as_ref()) {
            true => Ok(endpoints),
            false => wrong(
                &table.agree,
                format!(
                    "agree must be from 1 to the number of endpoints, which is {}",
                    hosts.len()
                ),
            ),
        }
    }

    pub(super) fn watcher(&mut self, name: &Text, table: &WatcherTable) -> Read<Watcher> {
        let event = CONTRACTS.event(table.event.as_ref());
        let event =
            event.or_else(|why| wrong(&table.event, format!("the event is not valid: {why}")))?;
        let (payee, amount) = (
            parameter(&event, &table.payee)?,
            parameter(&event, &table.amount)?,
        );
        let asset = self.asset(table.asset.as_ref(), &table.asset)?;
        if payee.kind != ParameterKind::Address {
            return wrong(
                &table.payee,
                "payee must name a parameter of the type address",
            );
        } else if amount.kind != ParameterKind::Number {
            return wrong(&table.amount, "amount must name a parameter of a uint type");
        } else if *table.decimals.as_ref() > 36 {
            return wrong(&table.decimals, "decimals must be 0 to 36");
        } else if table.mint && asset.token.is_none() {
            return wrong(&table.asset, "only a token can be minted");
        }
        let mut only = Vec::new();
        for (name, value) in &table.only {
            let parameter = parameter(&event, name)?;
            mask(parameter, name)?;
            only.push((parameter.clone(), self.word(parameter, value)?));
        }
        // The address book is for the chain that pays, so the source's contract has no name there.
        let contract = CONTRACTS
            .address(table.contract.as_ref())
            .or_else(|why| wrong(&table.contract, why))?;
        let client = self.program("watcher", name)?;
        if let Some(token) = &asset.token {
            self.paid_tokens.insert(client.clone(), token.clone());
        }
        let source = CONTRACTS.watch(Watch {
            ca_path: table.ca_path.as_ref().map(|it| self.path(it)),
            endpoints: self.endpoints(table)?,
            agree: *table.agree.as_ref(),
            chain_id: table.chain_id,
            contract,
            from_block: table.from_block,
            payee: payee.clone(),
            amount: amount.clone(),
            decimals: *table.decimals.as_ref(),
            format: self.book.format.clone(),
            asset,
            mints: table.mint,
            only,
            event,
        });
        let source = source.or_else(|why| wrong(table.ca_path.as_ref().unwrap_or(name), why))?;
        let every_ms = table
            .every
            .as_ref()
            .map_or(Ok(30_000), |it| duration_ms(it, 86_400_000))?;
        Ok(Watcher {
            name: client,
            every: Duration::from_millis(every_ms),
            ids: Ids {
                chain_id: table.chain_id,
                prefix: source.prefix(),
                from_block: table.from_block,
            },
            source,
        })
    }

    pub(super) fn callback(&mut self, name: &Text, table: &CallbackTable) -> Read<Callback> {
        let url = table.url.as_ref().parse().ok().filter(Endpoint::is_private);
        let Some(url) = url else {
            return wrong(
                &table.url,
                "give an https:// URL. Plain HTTP is allowed only to this machine",
            );
        };
        let section = NotifySection {
            url,
            secret_path: Some(self.path(&table.secret_path)),
            format: Format::Json,
            json_declines: false,
            json_conditions: false,
            confirm_approvals: false,
            ca_path: table.ca_path.as_ref().map(|it| self.path(it)),
        };
        let service = Webhook::open(&section, ["secret_path", "the callback's ca_path"]);
        Ok(Callback {
            name: self.program("callback", name)?,
            takes_batches: table.batches,
            service: service.or_else(|why| wrong(&table.secret_path, why))?,
        })
    }
}
