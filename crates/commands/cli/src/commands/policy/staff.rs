//! Compares the names in a policy with the trustee's people and with the TLS certificates of its CA.

use std::collections::BTreeSet;

use quorate_engine::policy::{Hold, Kind, Rule, Verdict};
use quorate_node::Config;
use quorate_node::policy::Loaded;
use quorate_protocol::Rules;
use quorate_tls::identity::PersonRole;
use quorate_tls::pki::{self, IssuedRecord};
use quorate_tls::{Identity, Role};

use super::install::check_node;
use crate::client::Client;
use crate::output::clock_ms;

/// A valid TLS certificate or an active passkey.
struct Credential {
    name: String,
    role: Role,
    is_passkey: bool,
}

/// What a policy expects of somebody whom it names.
#[derive(Clone, Copy, PartialEq)]
enum Task {
    Request,
    Approve,
    ApproveWithPasskey,
    AddPayees,
    Vote,
}

impl Task {
    fn is_open_to(self, role: Role) -> bool {
        match role {
            Role::Node | Role::Reader => false,
            Role::Requester => matches!(self, Self::Request | Self::AddPayees),
            Role::Approver => self != Self::Vote,
            Role::Client | Role::Operator => true,
        }
    }

    fn needs_passkey(self) -> bool {
        matches!(self, Self::ApproveWithPasskey | Self::AddPayees)
    }

    fn verb(self) -> &'static str {
        match self {
            Self::Request => "make requests",
            Self::Approve | Self::ApproveWithPasskey => "approve",
            Self::AddPayees => "add payees",
            Self::Vote => "vote",
        }
    }
}

/// Everybody who can call the node, as far as this command can tell.
#[derive(Default)]
pub(super) struct Staff {
    credentials: Vec<Credential>,
    knows_all_certificates: bool,
    knows_passkeys: bool,
}

impl Staff {
    /// Reads the record of the trustee's CA, and asks the node if `client` reaches the right one.
    pub(super) async fn find(config: &Config, rules: &Rules, client: Option<&Client>) -> Self {
        let mut staff = Self::default();
        staff.read_certificates(config);
        if let Some(client) = client
            && check_node(client, config, rules).await.is_ok()
            && let Ok(answer) = client.list_colleagues(Default::default()).await
        {
            staff.knows_passkeys = true;
            for person in answer.people {
                staff.credentials.push(Credential {
                    role: person
                        .role
                        .parse::<PersonRole>()
                        .map_or(Role::Reader, Role::from),
                    name: person.name,
                    is_passkey: true,
                });
            }
        }
        staff
    }

    fn read_certificates(&mut self, config: &Config) {
        let record = IssuedRecord::beside(&config.mtls.clients_ca_path.with_extension("key"));
        let Ok(lines) = record.lines() else { return };
        self.knows_all_certificates = lines.iter().all(Option::is_some);
        let lists = config
            .mtls
            .crl_path
            .iter()
            .flat_map(|path| pki::show_crls(path).unwrap_or_default());
        let revoked = BTreeSet::from_iter(
            lists
                .flat_map(|list| list.revoked)
                .map(|(serial, _)| serial),
        );
        for issued in lines.into_iter().flatten() {
            if issued.not_after_ms > clock_ms()
                && !revoked.contains(&issued.serial)
                && let Ok(Identity {
                    name: Some(name),
                    role,
                    ..
                }) = Identity::parse(&issued.holder)
            {
                self.credentials.push(Credential {
                    name,
                    role,
                    is_passkey: false,
                });
            }
        }
    }

    /// One warning for each place where the policy names somebody who cannot do what it expects.
    pub(super) fn warnings(&self, loaded: &Loaded) -> Vec<String> {
        let mut warnings = Vec::new();
        for rule in &loaded.policy.rules {
            let mut problems = Vec::from_iter(self.check_clients(rule));
            if let Verdict::Hold(hold) = &rule.verdict {
                problems.extend(self.check_approvers(hold));
            }
            warnings.extend(
                problems
                    .iter()
                    .map(|problem| format!("the rule {:?} {problem}", rule.name)),
            );
        }
        if let Some(people) = loaded.payee_adders() {
            // One person proposes a payee, and another confirms it.
            let problem = self.check_group(people, 2, "people", Task::AddPayees);
            warnings.extend(problem.map(|problem| format!("[add_payees] {problem}")));
        }
        warnings
    }

    fn check_clients(&self, rule: &Rule) -> Option<String> {
        let task = match (rule.kind, &rule.verdict) {
            (Some(Kind::Rules), _) => Task::Vote,
            (_, Verdict::Allow) => Task::Approve,
            _ => Task::Request,
        };
        self.check_group(rule.clients.as_ref()?, 1, "clients", task)
    }

    fn check_approvers(&self, hold: &Hold) -> Option<String> {
        if !hold.needs_passkeys {
            return self.check_group(&hold.approvers, hold.needed, "approvers", Task::Approve);
        }
        let task = Task::ApproveWithPasskey;
        let can_approve = |held: &Credential| held.is_passkey && task.is_open_to(held.role);
        if hold.approvers.is_empty() && !self.credentials.iter().any(can_approve) {
            return Some(format!(
                "needs a passkey, but no approver has an active one{}",
                self.doubts(task)
            ));
        }
        self.check_group(&hold.approvers, hold.needed, "approvers", task)
    }

    fn check_group(
        &self,
        names: &BTreeSet<String>,
        needed: usize,
        noun: &str,
        task: Task,
    ) -> Option<String> {
        let obstacles = Vec::from_iter(names.iter().filter_map(|name| self.obstacle(name, task)));
        if obstacles.is_empty() {
            return None;
        }
        let able = names.len() - obstacles.len();
        let doubts = self.doubts(task);
        let verb = task.verb();
        let consequence = if !doubts.is_empty() {
            format!("names {noun} who may be unable to {verb}")
        } else if able < needed {
            format!("cannot work, because it needs {needed} of its {noun} and {able} can {verb}")
        } else {
            format!("names {noun} who cannot {verb}")
        };
        Some(format!("{consequence}: {}{doubts}", obstacles.join("; ")))
    }

    /// Why somebody cannot do a task.
    fn obstacle(&self, name: &str, task: Task) -> Option<String> {
        // The reader of the policy has checked the names of watchers and callbacks.
        if name.contains(':') {
            return None;
        }
        let needs_passkey = task.needs_passkey();
        let usable = || {
            self.credentials
                .iter()
                .filter(|held| held.is_passkey || !needs_passkey)
        };
        if usable().any(|held| held.name == name && task.is_open_to(held.role)) {
            return None;
        }
        Some(
            match usable().find(|held| held.name.eq_ignore_ascii_case(name)) {
                Some(held) if held.name == name => {
                    format!("{name} has only the role {}", held.role)
                }
                Some(held) => format!("{name} must be written {}", held.name),
                None if needs_passkey => format!("{name} has no active passkey"),
                None => format!("{name} has neither a valid TLS certificate nor an active passkey"),
            },
        )
    }

    /// The sentences that say what this command could not see.
    fn doubts(&self, task: Task) -> String {
        let mut doubts = String::new();
        if !self.knows_passkeys && task != Task::Vote {
            doubts += ". The node did not list its people, so this may overlook a passkey";
        }
        if !self.knows_all_certificates && !task.needs_passkey() {
            doubts +=
                ". The record of your CA is not complete here, so this may overlook a certificate";
        }
        doubts
    }
}
