//! Creates the keys, TLS certificates, policy, settings and context of a trustee who joins.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown};
use std::path::PathBuf;

use prost::Message as _;
use quorate_crypto::{Ed25519Verifier, file, read_member};
use quorate_node::record::first_start;
use quorate_protocol::rules::open_member;
use quorate_signer::{Curve, KeySource};
use quorate_tls::identity::PersonRole;
use quorate_tls::pki::{self, Issue, NodeFiles, PersonFiles, Request, Validity};

use super::Joining;
use crate::commands::setup::account;
use crate::config_file::{Setting, path, text};
use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::setup_dirs::renew_crl;
use crate::setup_files::{Enrolment, SetupFile as _};
use crate::{files, keys};

/// A node whose configuration names a policy signs nothing without the file.
const FIRST_POLICY: &str = r#"# This policy restricts nothing. Replace it as docs/operate/policy.md describes.
# With "report", the node only records what the rules below would do.
mode = "report"

[[rule]]
name = "no policy has been written yet"
kind = "any"
result = "allow"
"#;

impl Joining<'_> {
    /// Creates the keys and the member record, and returns the settings that name the keys.
    pub(super) async fn create_keys(&self, out: Out) -> Outcome<Vec<Setting>> {
        let (keys, wallet) = (self.keys()?, self.given_wallet()?);
        // A key that exists already may have voted on a disk that is lost.
        let is_unused = match keys.node.path() {
            Some(file) => !file.exists(),
            None => keys.node.generate_if_missing(Curve::Ed25519).await?,
        };
        let (record, _) = keys.enrol().await?;
        if self.home.added.is_some() {
            let member = open_member(&record, &self.invitation.cluster, &Ed25519Verifier)
                .map_err(Failure::failed)?;
            account::check_keys_are_new(&self.home, &self.name, &member)?;
        }
        files::write_atomically(&self.files.member, &record.encode_to_vec())?;
        let mut settings = keys.settings();
        if is_unused && self.record_first_start().is_ok() {
            settings.push(path("pbft.recorded_dir", &self.data_dir()));
        } else {
            out.note(
                "note: no first start was recorded, because the node key is not new or the data \
                 directory is missing, read-only or used. Set pbft.recorded_dir as \"Lost PBFT \
                 votes\" in docs/recover/data.md describes",
            );
        }
        let chain = self.invitation.chain();
        if let Some(curve) = chain.curve().filter(|_| chain.has_wallets()) {
            let wallet = wallet.unwrap_or_else(|| {
                KeySource::file(self.home.file(&format!("{}-gas.key", self.name)))
            });
            wallet.generate_chain_key(curve).await?;
            settings.extend(keys::settings_of("chain.wallet", &wallet));
            if wallet.path().is_none() {
                settings.push(text(
                    "chain.wallet",
                    wallet.find_chain_key(curve, None).await?.id(),
                ));
            }
        }
        if self.pays() {
            settings.push(path("chain.endpoints_path", &self.home.file("rpc.urls")));
        }
        keys.backup_advice()
            .into_iter()
            .for_each(|advice| out.line(advice));
        Ok(settings)
    }

    /// Lets the node tell its first start from a lost disk. A data directory outside the trustee's
    /// directory is not created, because it may need another owner or be on another machine.
    fn record_first_start(&self) -> Outcome {
        let data_dir = files::absolute(&self.data_dir());
        if data_dir.starts_with(self.home.file("")) {
            file::create_private_dir(&data_dir).map_err(Failure::failed)?;
        }
        let owner = data_dir.metadata().map_err(Failure::failed)?;
        let dir = first_start::dir(&data_dir);
        // This fails if the path exists, so root follows no link that the node's user has left.
        fs::create_dir(&dir).map_err(Failure::failed)?;
        let written = first_start::write(&dir, 0).map_err(Failure::failed);
        let given =
            written.and_then(|()| lchown(&dir, Some(owner.uid()), None).map_err(Failure::failed));
        // The node could not use a directory that belongs to another user.
        given.inspect_err(|_| drop(fs::remove_dir_all(&dir)))
    }

    /// Creates the certificate request, and the trustee's own CA with its first two clients.
    pub(super) fn create_certificates(&self) -> Outcome<Enrolment> {
        let Self {
            home, name, files, ..
        } = self;
        let (member, _) = read_member(&files.member).map_err(Failure::failed)?;
        let (address, account) = (self.address.to_string(), self.invitation.account().cloned());
        let mut enrolment = Enrolment {
            address: address.clone(),
            member: member.encode_to_vec(),
            csr: String::new(),
            account,
        };
        if home.added.is_some() {
            return Ok(enrolment);
        }
        let written = |it: &PathBuf| it.metadata().and_then(|it| it.modified()).ok();
        // A request from before `certs renew --new-key` would have the replaced key certified.
        let is_stale =
            !files.csr.exists() || self.args.is_whole && written(&files.csr) < written(&files.key);
        if home.setting("node.advertise_addr").as_ref() != Some(&address) || is_stale {
            let request = Request {
                dir: home.dir.clone(),
                cluster_name: self.invitation.cluster.clone(),
                node_id: name.clone(),
                sans: vec![self.address.host().into()],
                authority_validity: Validity::authority(),
            };
            pki::request_certificate(&request).map_err(Failure::failed)?;
        }
        // With a fingerprint to come, the trustee trusts no CA until it has compared that.
        if !home.config().exists() && !self.args.is_whole {
            files::write_atomically(&home.file("ca.crt"), self.invitation.ca.as_bytes())?;
        }
        renew_crl(
            files.clients_ca_cert.clone(),
            files.clients_ca_key.clone(),
            files.clients_ca_crl.clone(),
        )?;
        for (person, role) in [
            ("client", PersonRole::Client),
            ("operator", PersonRole::Operator),
        ] {
            if !self.person(person).cert.exists() {
                let issue = Issue {
                    trustee_dir: home.dir.clone(),
                    node_id: name.clone(),
                    role,
                    name: person.into(),
                    out_dir: home.file("clients"),
                    validity: Validity::leaf(),
                };
                pki::issue(&issue).map_err(Failure::failed)?;
            }
        }
        enrolment.csr = files::read_text(&files.csr)?;
        Ok(enrolment)
    }

    fn person(&self, name: &str) -> PersonFiles {
        PersonFiles::in_dir(&self.home.file("clients"), name)
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        let given = self.args.data_dir.clone();
        given.unwrap_or_else(|| self.home.default_data_dir())
    }

    /// Returns the setting that names the policy. The default is the file that the node would read
    /// anyway. A data directory that is not here gets none, because its node runs on another machine,
    /// as with the Helm chart. For an invitation to all accounts, and for an account whose files the
    /// trustee has lost, `accept` writes a cautious policy.
    pub(super) fn create_policy(&self) -> Outcome<Option<Setting>> {
        let home = &self.home;
        let is_wanted =
            self.args.is_whole || home.is_system() || home.first().setting("node.policy").is_some();
        let is_here = |it: &PathBuf| it.is_dir() || it.starts_with(home.file(""));
        let dir = Some(files::absolute(&self.data_dir())).filter(|it| is_wanted && is_here(it));
        let Some(policy) = self
            .args
            .policy
            .clone()
            .or(dir.map(|it| it.join(quorate_files::POLICY)))
        else {
            return Ok(None);
        };
        let accepted = home.first().list("accounts.all");
        let was_lost = home
            .added
            .as_ref()
            .is_some_and(|it| accepted.contains(&it.0));
        if !policy.exists() && !self.args.is_whole && !was_lost {
            files::write_atomically(&policy, FIRST_POLICY.as_bytes())?;
            // The node's user must be able to read it, whatever root's umask is.
            fs::set_permissions(&policy, Permissions::from_mode(file::PUBLIC))
                .map_err(Failure::failed)?;
        }
        Ok(Some(path("node.policy", &policy)))
    }

    /// The settings that suit trustees who share no server and no file.
    pub(super) fn defaults(&self) -> [Setting; 7] {
        let home = self.home.first();
        let files = NodeFiles::in_dir(&home.file(""), &self.name);
        [
            path("node.data_dir", &self.data_dir()),
            path("mtls.ca_cert_path", &home.file("ca.crt")),
            path("mtls.clients_ca_path", &files.clients_ca_cert),
            path("mtls.node_cert_path", &files.cert),
            path("mtls.node_key_path", &files.key),
            // `certs revoke` writes to this file, so a revocation takes effect with no further step.
            path("mtls.crl_path", &files.clients_ca_crl),
            text("storage.coordinator", "pbft"),
        ]
    }

    pub(super) fn context_name(&self) -> String {
        format!("{}-{}", self.invitation.cluster, self.name)
    }

    /// The user's contexts with one for this node. Another current context stays current, so that
    /// no vote goes to another cluster unnoticed.
    pub(super) fn contexts(&self) -> Outcome<Contexts> {
        let mut all = Contexts::load(&Contexts::path()?)?;
        if self.home.added.is_some() {
            // `accept` adds the account, once its cluster id is known.
            return Ok(all);
        }
        let (client, operator, name) = (
            self.person("client"),
            self.person("operator"),
            self.context_name(),
        );
        let earlier = all
            .contexts
            .remove(&name)
            .filter(|it| it.cert == client.cert);
        let context = Context {
            endpoint: match self.listen.ip().is_unspecified() || self.listen.ip().is_loopback() {
                true => format!("localhost:{}", self.listen.port()),
                false => self.address.to_string(),
            },
            cacert: self.home.file("ca.crt"),
            cert: client.cert,
            key: client.key,
            operator_cert: Some(operator.cert),
            operator_key: Some(operator.key),
            rpc_url: None,
            ..earlier.unwrap_or_default()
        };
        all.current.get_or_insert(name.clone());
        all.contexts.insert(name, context);
        Ok(all)
    }
}
