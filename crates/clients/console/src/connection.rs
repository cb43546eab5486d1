//! Finds out why a connection to a node has failed, and says what to do about it.

use std::error::Error;
use std::io;

use quorate_tls::{CertificateFault, DialError};

/// Why a client could not communicate with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    NoAddress,
    NothingListens,
    Unreachable,
    Certificate(CertificateFault),
    Other,
}

impl Trouble {
    /// Classifies the causes of a failed call, of which the nearest comes first.
    pub(crate) fn of<'a>(causes: impl Iterator<Item = &'a (dyn Error + 'static)>) -> Self {
        let mut root = String::new();
        for cause in causes {
            if let Some(error) = cause.downcast_ref::<DialError>() {
                return Self::of_dial(error);
            }
            root = cause.to_string();
        }
        // A slow node's TLS alert arrives after the dial. HTTP/2 then keeps only the text of rustls.
        if root.contains("CertificateExpired") {
            Self::Certificate(CertificateFault::Expired)
        } else if root.contains("alert") {
            Self::Certificate(CertificateFault::NotAccepted)
        } else {
            Self::Other
        }
    }

    fn of_dial(error: &DialError) -> Self {
        match error {
            DialError::Unreachable { source, .. }
                if source.kind() == io::ErrorKind::ConnectionRefused =>
            {
                Self::NothingListens
            }
            DialError::Unreachable { .. } => Self::Unreachable,
            DialError::Lookup(_) => Self::NoAddress,
            DialError::Refusal { .. } => Self::Certificate(CertificateFault::NotAccepted),
            DialError::ByServer { fault, .. } | DialError::Handshake { fault, .. } => {
                fault.map_or(Self::Other, Self::Certificate)
            }
            _ => Self::Other,
        }
    }

    pub(crate) fn hint(self, endpoint: &str) -> String {
        match self {
            Self::NoAddress => format!(
                "check the host name in {endpoint}, and the name servers in /etc/resolv.conf"
            ),
            Self::NothingListens => format!(
                "check that a node is running at {endpoint}. On a trustee's server, \
                 `quorate status` shows how to start it. `quorate config get-contexts` shows the \
                 configured addresses, and `quorate dev` starts a local cluster"
            ),
            Self::Unreachable => format!(
                "check that the node's machine is up, and that the firewalls at both ends let TCP \
                 through to {endpoint}. Then repeat the command"
            ),
            // A trustee cannot renew its node's certificate, because only the founder has that CA.
            Self::Certificate(CertificateFault::Expired) => {
                "find the TLS certificates that have expired with `quorate doctor` or \
                 `quorate certs show FILE`. Renew a \
                 client's or an operator's with `quorate certs renew FILE --dir DIR`, where DIR has \
                 your trustee's own CA, as /etc/quorate does. For a node's, the founder runs \
                 `quorate setup finish --renew`, and each trustee runs \
                 `quorate setup accept FILE --dir DIR`. \
                 docs/operate/certificates.md has the steps, also for a cluster that was set up by hand"
                    .into()
            }
            Self::Certificate(CertificateFault::NotAccepted) => {
                "check --cacert, --cert and --key with `quorate certs show FILE`. The client \
                 certificate must be issued by the CA of this node's own trustee, and --cacert must \
                 be the cluster CA"
                    .into()
            }
            Self::Other => format!("check that a node of the cluster is listening at {endpoint}, and repeat the command"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint_for(fault: Option<CertificateFault>) -> String {
        let error: &dyn Error = &DialError::Handshake {
            addr: "expired.example:1".into(),
            reason: "any wording".into(),
            fault,
            is_other_host: false,
        };
        Trouble::of([error].into_iter()).hint("node:1")
    }

    #[test]
    fn a_wrong_ca_is_not_a_wrong_address() {
        assert!(hint_for(Some(CertificateFault::NotAccepted)).contains("--cacert"));
        assert!(hint_for(None).contains("is listening"));
    }

    #[test]
    fn a_trustee_without_the_cluster_ca_is_told_how_to_renew() {
        assert!(hint_for(Some(CertificateFault::Expired)).contains("setup accept"));
    }
}
