//! Checks and installs the CA, the TLS certificate and the revocation list of a cluster file.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use quorate_tls::pki::{self, NodeFiles, Verify};
use quorate_tls::{Identity, TlsMaterial, TlsPaths};

use crate::commands::setup::home::{Home, pem_blocks, renew_crl};
use crate::failure::Outcome;
use crate::files;
use crate::setup_files::ClusterFile;

/// Temporary files that are ready to replace the trustee's own.
pub(super) struct Staged {
    own: NodeFiles,
    new_ca: Option<PathBuf>,
    certificate: PathBuf,
    /// The trustee's revocation lists, together with the new one.
    lists: PathBuf,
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
        let facts = pki::verify(&Verify {
            cert: certificate.clone(),
            ca: ca.clone(),
            crl: Some(lists.clone()),
            now: SystemTime::now(),
        })?;
        ensure!(
            facts.identity? == *identity,
            "the certificate is not for {identity}"
        );
        TlsMaterial::load(TlsPaths {
            ca_cert: ca.clone(),
            clients_ca: None,
            node_cert: certificate.clone(),
            node_key: own.key.clone(),
            crl: None,
        })?;
        Ok(Self {
            own,
            new_ca: new_ca.and(Some(ca)),
            certificate,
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
