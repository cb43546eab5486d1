//! Prints what a trustee has accepted, and one list of its next steps on all accounts.

use quorate_bitcoin_commands::{descriptor, root_steps};
use quorate_protocol::command;
use serde_json::json;

use super::Account;
use crate::chains::{creation_step, deposit_address, profile};
use crate::checklist;
use crate::commands::rules;
use crate::commands::setup::configure::Plan;
use crate::commands::setup::print_json;
use crate::handover;
use crate::output::Out;
use crate::setup_answers::BACKUP_SCHEDULE;
use crate::setup_dirs::Home;
use crate::shell;

/// What concerns the whole trustee.
pub(super) struct Changes<'a> {
    pub(super) home: &'a Home,
    pub(super) fingerprint: Option<blake3::Hash>,
    pub(super) first_restarts: bool,
    pub(super) replaces_ca: bool,
    pub(super) renews: bool,
    pub(super) plan: &'a Plan,
    pub(super) was_set_up: bool,
}

impl Account<'_> {
    /// Only such an account's address is named. Any later address may be retired, with a removed key
    /// still signing for it, and even a running node may be behind or in the middle of a handover.
    pub(super) fn is_founded_now(&self) -> bool {
        self.is_new && self.invitation.terms.is_some() && self.rules.epoch() == 1
    }

    fn preparations(&self) -> Vec<String> {
        let rules = &self.rules;
        let compare = handover::comparison(self.home.setting("accounts.name").as_deref());
        let mut steps = Vec::from_iter(rules.handover_segment().and(Some(compare)));
        let gas = profile(rules.chain().kind()).and_then(|it| it.gas_money.zip(self.wallet));
        steps.extend(gas.map(|(money, it)| format!("Send {money} to your gas wallet, {it}")));
        let who = match self.is_new {
            true => "One trustee",
            false => "Only if it is not on its chain yet, one trustee",
        };
        steps.extend(
            creation_step(rules, &self.home.config())
                .map(|create| format!("{who} creates the account: {}", create.line())),
        );
        steps.extend(descriptor(rules).map(|_| {
            "Keep the descriptor with the backup of your chain key, because spending needs the public \
             keys of all trustees.".into()
        }));
        let address = self
            .home
            .added
            .as_ref()
            .and(self.home.setting("node.advertise_addr"));
        steps.extend(address.map(|it| format!("Let the other trustees reach {it}.")));
        steps
    }

    fn start(&self, is_addition: bool) -> String {
        let command = match (self.home.is_system(), self.name, &self.home.added) {
            (false, ..) => command!("quorate run --config {}", self.home.config())
                .line()
                .to_owned(),
            (_, Some(_), _) if is_addition => {
                return "Take turns with the other trustees to restart your services: \
                        systemctl enable quorate.target; systemctl restart quorate.target"
                    .into();
            }
            (_, Some(_), _) => "systemctl enable --now quorate.target".into(),
            (.., Some((name, _))) => format!("systemctl enable --now quorate@{name}"),
            _ => "systemctl enable --now quorate".into(),
        };
        format!("Start your node: {command}")
    }

    /// What the account needs before it can pay.
    fn opening(&self) -> Vec<String> {
        let rules = &self.rules;
        let config = self.home.config();
        let mut steps = Vec::new();
        if rules.chain().adopted && rules.epoch() == 1 {
            steps.push(format!(
                "One after the other, all trustees accept the Safe with {}. Its owners execute \
                 the last trustee's file when all nodes run",
                command!("quorate safe adopt --config {}", config)
            ));
        }
        if self.is_founded_now() {
            steps.extend(root_steps(rules, &config));
        }
        steps
    }

    fn funding(&self) -> Vec<String> {
        let rules = &self.rules;
        let check = format!(
            "Check the account: {}",
            command!("quorate chain check --config {}", self.home.config()).line()
        );
        let mut steps = Vec::from_iter(rules.settlement().account().and(Some(check)));
        if !crate::notices::allows_funding(rules.chain()) {
            return steps;
        }
        let address = deposit_address(rules).filter(|_| !rules.chain().adopted);
        steps.extend(address.map(|it| {
            match self.is_founded_now() {
                true => format!("Only when every trustee has come this far, and your running node shows the same address, send money to {it}"),
                false => "Take the address only from your running node: quorate status".into(),
            }
        }));
        steps
    }
}

/// The step that renews the clients' TLS certificates, with a command for each one that is here.
fn client_renewals(home: &Home) -> String {
    let entries = std::fs::read_dir(home.file("clients"))
        .into_iter()
        .flatten();
    let mut files = Vec::from_iter(entries.flatten().map(|entry| entry.path()));
    files.retain(|file| file.extension() == Some("crt".as_ref()));
    files.sort();
    let mut lines = vec![
        "Renew your clients' TLS certificates too, including any on other machines.".to_owned(),
    ];
    for file in files {
        let renew = command!("quorate certs renew {} --dir {}", file, home.file(""));
        lines.push(renew.line().to_owned());
    }
    lines.join("\n       ")
}

fn backup(home: &Home) -> String {
    let schedule = home.file(BACKUP_SCHEDULE);
    match quorate_console::configs::setting(&schedule, "backup.dir") {
        Some(dir) => format!(
            "When `quorate status` shows a new backup, copy it from {dir} to another machine. Do so \
             regularly, because a backup on this server is lost with it."
        ),
        None => format!(
            "Back up all your keys, and keep the backup and its key off this server: {}",
            shell::backup(&home.config())
        ),
    }
}

fn list(all: &[Account<'_>], changes: &Changes<'_>) -> Vec<String> {
    let each = |of: &dyn Fn(&Account<'_>) -> Vec<String>| {
        Vec::from_iter(all.iter().flat_map(|it| {
            let name = it
                .name
                .filter(|_| all.len() > 1)
                .map(|it| format!("{it}: "))
                .unwrap_or_default();
            of(it).into_iter().map(move |step| name.clone() + &step)
        }))
    };
    let is_addition = all.iter().any(|it| it.is_new) && !all.iter().all(|it| it.is_new);
    let compared = changes.fingerprint.map_or("cluster id", |_| "fingerprint");
    let is_news = changes.replaces_ca || all.iter().any(|it| it.is_new);
    let mut steps = Vec::from_iter(
        is_news.then(|| format!("Tell all other trustees that you have accepted this {compared}.")),
    );
    steps.extend(changes.renews.then(|| client_renewals(changes.home)));
    steps.extend(changes.replaces_ca.then(|| {
        format!(
            "Your nodes now refuse every trustee that has not accepted the new CA. Give {} to your \
         clients, and restart your gateway.",
            changes.home.file("ca.crt").display()
        )
    }));
    steps.extend(each(&|it| {
        if it.is_live {
            Vec::new()
        } else {
            it.preparations()
        }
    }));
    steps.extend(changes.first_restarts.then(|| {
        "When it is your turn, restart the node of your first account, so that the two nodes pay no id \
         twice. From now on, commands that change something need --account or QUORATE_ACCOUNT, and \
         the others report on all accounts, so change your scripts.".into()
    }));
    steps.extend(
        all.iter()
            .filter(|it| !it.is_live)
            .map(|it| it.start(is_addition)),
    );
    steps.dedup();
    if all.iter().all(|account| account.is_live) {
        steps.extend(changes.plan.restart());
    }
    steps.extend(changes.plan.steps_without_package());
    if changes.replaces_ca || all.iter().any(|it| !it.is_live) {
        steps.push(backup(changes.home));
    }
    steps.extend(each(&|it| it.opening()));
    steps.push("When the other nodes run too, check your node: quorate doctor".into());
    steps.extend(each(&|it| {
        let chosen = changes
            .plan
            .answers()
            .policies
            .get(&it.rules.cluster_id().to_string());
        if it.is_new && chosen.is_some_and(|chosen| !chosen.daily_limits.is_empty()) {
            let book = it
                .home
                .policy_files()
                .map(|files| files.book)
                .unwrap_or_default();
            return vec![format!(
                "Enter your payees in {}. Your policy allows only small trial payments to others.",
                book.display()
            )];
        }
        let now = match it.got_policy {
            true if it.invitation.chain().profile().is_none() => {
                "The account has a starting policy"
            }
            true => "The starting policy allows only small trial payments",
            false => "The account has no limits unless you give it a policy",
        };
        let step = format!("{now}. Write your own, as docs/operate/policy.md describes.");
        Vec::from_iter(it.is_new.then_some(step))
    }));
    if !changes.was_set_up {
        let answers = changes.plan.answers();
        let mut items = checklist::of_files(changes.home, answers);
        items.extend(checklist::of_people(changes.home, answers, &[]));
        steps.extend(
            items
                .into_iter()
                .filter(|item| !item.is_done)
                .map(|item| item.text),
        );
    }
    steps.extend(each(&|it| it.funding()));
    if !changes.was_set_up {
        steps.push("See at any time what is still open: quorate status".into());
    }
    steps
}

pub(super) fn print(out: Out, all: &[Account<'_>], changes: &Changes<'_>) {
    let mut results = Vec::new();
    for it @ Account { rules, .. } in all {
        let json = json!({
            "cluster_id": rules.cluster_id().to_string(), "config": it.home.config().display().to_string(),
            "handover_segment": handover::json(rules),
            "account": rules.settlement().account(), "gas_wallet": it.wallet.map(|it| it.to_string()),
        });
        results.push((it.name, json));
        if let Some(name) = it.name {
            out.line(out.bold(format!("The account {name}:")));
        }
        if it.is_new {
            rules::print_text(out, rules);
        } else {
            out.line(format!("cluster id  {}", rules.cluster_id()));
            out.line(format!(
                "cluster     {}, epoch {} or later",
                rules.cluster_name(),
                rules.epoch()
            ));
            handover::print(out, rules);
        }
    }
    let fingerprint = changes.fingerprint.map(|it| it.to_string());
    print_json(out, results, ("fingerprint", json!(fingerprint)));
    if let Some(fingerprint) = fingerprint {
        out.line(format!("fingerprint  {}", out.bold(fingerprint)));
    }
    out.line("The rules have your keys and match your invitation. Next:");
    for (number, step) in (1..).zip(list(all, changes)) {
        out.line(format!("  {number}. {step}"));
    }
}

#[cfg(test)]
mod tests {
    use super::{Home, client_renewals};

    #[test]
    fn each_client_certificate_gets_a_command_with_quoted_paths() {
        let dir = tempfile::TempDir::with_prefix("my files").unwrap();
        let home = Home::beside(&dir.path().join("config.toml"));
        std::fs::create_dir(home.file("clients")).unwrap();
        for name in ["clients/app.crt", "clients/app.key"] {
            std::fs::write(home.file(name), "").unwrap();
        }
        let step = client_renewals(&home);
        let arguments = format!(
            "renew '{}' --dir '{}'",
            home.file("clients/app.crt").display(),
            home.file("").display()
        );
        assert!(step.ends_with(&arguments), "{step}");
        assert_eq!(step.lines().count(), 2, "{step}");
    }
}
