//! Checks and installs the CA, the TLS certificate and the revocation list of a cluster file.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, anyhow, ensure};
use quorate_tls::pki::{self, NodeFiles, Verify};
use quorate_tls::{Identity, TlsMaterial, TlsPaths};

use crate::failure::Outcome;
use crate::files;
use crate::output::clock_ms;
use crate::setup_dirs::{Home, pem_blocks, renew_crl};
use crate::setup_files::ClusterFile;

/// When a certificate was made. A date in the future must not block every later certificate.
pub(super) fn made_ms(pem: &str) -> Option<u64> {
    Some(pki::show(pem.as_bytes()).ok()?.not_before_ms).filter(|it| *it <= clock_ms())
}

/// Temporary files that are ready to replace the trustee's own.
pub(super) struct Staged {
    own: NodeFiles,
    new_ca: Option<PathBuf>,
    certificate: PathBuf,
    /// The trustee's revocation lists, together with the new one.
    lists: PathBuf,
    /// Whether the trustee keeps a certificate or a list that is newer than the file's.
    pub(super) is_outdated: bool,
    /// Whether the certificate replaces another.
    pub(super) renews: bool,
    /// When the certificate expires.
    pub(super) ends_ms: u64,
}

impl Staged {
    /// Checks that the new CA, or else a trusted one, has certified this node's TLS key and has not
    /// revoked it. The caller must have compared the fingerprint that covers `new_ca`.
    pub(super) fn check(
        dir: &Path,
        home: &Home,
        (cluster, new_ca): (&ClusterFile, Option<&str>),
        identity: &Identity,
    ) -> anyhow::Result<Self> {
        let stage = |name, text: &str| fs::write(dir.join(name), text).map(|()| dir.join(name));
        let own = NodeFiles::in_dir(&home.file(""), &identity.node_id);
        let node = cluster.nodes.get(identity.node_id.as_str());
        let node =
            node.context("the file has none for you, so send your enrolment to the founder")?;
        let certificate = stage("certificate", &node.certificate)?;
        let trusted = pem_blocks(&files::read_text(&home.file("ca.crt")).unwrap_or_default());
        let issuers = new_ca.map_or(trusted.clone(), pem_blocks);
        let ca = issuers
            .iter()
            .flat_map(|it| stage("ca", it))
            .find(|it| pki::serial_issued_by(&certificate, it).is_ok());
        let ca = ca.context("it is not from a cluster CA that you have accepted")?;

        // A node refuses the list of a CA that it no longer trusts.
        let retired = trusted
            .iter()
            .filter(|it| new_ca.is_some() && !issuers.contains(it));
        let retired = Vec::from_iter(
            retired
                .flat_map(|it| pki::show(it.as_bytes()))
                .map(|it| it.subject),
        );
        let mut kept = String::new();
        for list in pem_blocks(&fs::read_to_string(&own.clients_ca_crl)?) {
            if !pki::show_crls(&stage("list", &list)?)?
                .iter()
                .any(|it| retired.contains(&it.issuer))
            {
                kept.push_str(&list);
            }
        }
        let lists = stage("revocation-lists", &kept)?;
        pki::adopt_crl(&stage("revocation-list", &cluster.crl)?, &ca, &lists)?;
        let usable = |cert: &Path, ca: &Path| -> anyhow::Result<u64> {
            let facts = pki::verify(&Verify {
                cert: cert.into(),
                ca: ca.into(),
                crl: Some(lists.clone()),
                now: SystemTime::now(),
            })?;
            ensure!(
                facts.identity? == *identity,
                "the certificate is not for {identity}"
            );
            TlsMaterial::load(TlsPaths {
                ca_cert: ca.into(),
                clients_ca: None,
                node_cert: cert.into(),
                node_key: own.key.clone(),
                crl: None,
            })?;
            Ok(facts.not_after_ms)
        };
        let bare = |it: &str| String::from_iter(it.split_whitespace());
        let adopted = bare(&fs::read_to_string(&lists)?);
        let has_newer_list = !pem_blocks(&cluster.crl)
            .iter()
            .any(|it| adopted.contains(&bare(it)));
        let installed = files::read_text(&own.cert).unwrap_or_default();
        // The lists are numbered, so they order two certificates of the same second.
        let is_newer = (made_ms(&installed), has_newer_list) > (made_ms(&node.certificate), false);
        let newer = issuers
            .iter()
            .filter(|_| is_newer)
            .find_map(|it| usable(&own.cert, &stage("issuer", it).ok()?).ok());
        let offered = usable(&certificate, &ca).map_err(|why| match newer {
            Some(_) => anyhow!("{why}. The file is outdated, and you keep your newer certificate"),
            None => why,
        })?;
        Ok(Self {
            is_outdated: has_newer_list || newer.is_some(),
            renews: newer.is_none() && !installed.is_empty() && installed != node.certificate,
            ends_ms: newer.unwrap_or(offered),
            certificate: newer.map_or(certificate, |_| own.cert.clone()),
            own,
            new_ca: new_ca.and(Some(ca)),
            lists,
        })
    }

    pub(super) fn install(self, home: &Home) -> Outcome {
        let copy = |from: &Path, to: &Path| files::write_atomically(to, &files::read(from)?);
        renew_crl(
            self.own.clients_ca_cert,
            self.own.clients_ca_key,
            self.lists.clone(),
        )?;
        copy(&self.lists, &self.own.clients_ca_crl)?;
        copy(&self.certificate, &self.own.cert)?;
        self.new_ca
            .map_or(Ok(()), |it| copy(&it, &home.file("ca.crt")))
    }
}
