//! Asks in a terminal about what neither the flags nor earlier answers say.

use std::path::PathBuf;

use super::{Accepted, Wishes, backups, is_none, pages, policy};
use crate::failure::Outcome;
use crate::output::Out;
use crate::prompt;
use crate::setup_answers::{Answers, Topic};
use crate::setup_dirs::Home;

/// Asks until `check` accepts the answer. Returns `None` for an empty one, which leaves the question open.
fn optional(question: &str, check: impl Fn(&str) -> Outcome, out: Out) -> Option<String> {
    loop {
        let answer = prompt::until_valid(out, question, "", |line| Some(line.to_owned())).ok()?;
        if answer.is_empty() {
            return None;
        }
        match check(&answer) {
            Err(failure) if !is_none(&answer) => {
                out.note(format!("That is not valid: {}", failure.message()))
            }
            _ => return Some(answer),
        }
    }
}

pub(super) fn ask(wishes: &mut Wishes, home: &Home, accounts: &[Accepted], out: Out) -> Outcome {
    let earlier = Answers::read(home)?.unwrap_or_default();
    let is_open = |topic| !earlier.declined.contains(&topic);
    out.note("Press Enter to leave a question for later, or type none to do without.");

    if wishes.pages_url.is_none()
        && home.setting("node.pages_url").is_none()
        && is_open(Topic::Pages)
    {
        ask_pages(wishes, out);
    }
    let has_pages =
        wishes.pages_url.as_deref().is_some_and(|url| !is_none(url)) || earlier.pages_url.is_some();
    if has_pages && wishes.person.is_empty() && earlier.people.is_empty() && is_open(Topic::People)
    {
        let names = |line: &str| Vec::from_iter(line.split(',').map(|name| name.trim().to_owned()));
        let check = |line: &str| {
            names(line)
                .iter()
                .try_for_each(|name| policy::check_person(name))
        };
        let question = "Who will approve there? Separate the names with commas. (--person)";
        wishes.person = optional(question, check, out)
            .as_deref()
            .map(names)
            .unwrap_or_default();
    }
    if wishes.daily_limit.is_empty() && is_open(Topic::DailyLimit) {
        for account in accounts {
            let chosen = earlier
                .policies
                .get(&account.rules.cluster_id().to_string());
            let is_unchosen =
                chosen.map_or(account.gets_policy, |chosen| chosen.daily_limits.is_empty());
            if is_unchosen {
                wishes.daily_limit.extend(ask_limit(account, accounts, out));
            }
        }
    }
    let has_channel = ["notify.url", "notify.url_path"]
        .iter()
        .any(|key| home.setting(key).is_some());
    if wishes.notify_url.is_none() && !has_channel && is_open(Topic::Notifications) {
        let question =
            "Which incoming webhook of Slack should be told of requests and alerts? (--notify-url)";
        wishes.notify_url = optional(question, super::plan::check_notify_url, out);
    }
    if wishes.backup_key.is_none() && earlier.backup_key.is_none() && is_open(Topic::Backups) {
        let question = "To which public key should daily backups be encrypted? Create it on another \
                        machine with `age-keygen -o backup.key`. (--backup-key)";
        wishes.backup_key = optional(question, backups::check_key, out);
    }
    Ok(())
}

/// Leaves the pages open unless all three answers are given.
fn ask_pages(wishes: &mut Wishes, out: Out) -> Option<()> {
    let question = "At which address will your people approve, such as https://pay.example.org/? (--pages-url)";
    let url = optional(question, |line| pages::read_url(line).map(drop), out)?;
    if !is_none(&url) {
        let is_readable = |line: &str| crate::files::read(line.as_ref()).map(drop);
        let cert = optional(
            "Which file has that site's TLS certificate? (--pages-cert)",
            is_readable,
            out,
        );
        let cert = PathBuf::from(cert.filter(|answer| !is_none(answer))?);
        let fits = |line: &str| pages::read_site(&cert, line.as_ref()).map(drop);
        let key = optional("Which file has its key? (--pages-key)", fits, out);
        wishes.pages_key = Some(key.filter(|answer| !is_none(answer))?.into());
        wishes.pages_cert = Some(cert);
    }
    wishes.pages_url = Some(url);
    Some(())
}

fn ask_limit(account: &Accepted, accounts: &[Accepted], out: Out) -> Option<String> {
    let symbol = policy::native_asset(account)?.symbol;
    let name = account.name_among(accounts);
    let as_flag = |line: &str| {
        let prefix = name.map(|name| format!("{name}=")).unwrap_or_default();
        match line.contains(char::is_alphabetic) {
            true if is_none(line) => line.to_owned(),
            true => format!("{prefix}{line}"),
            false => format!("{prefix}{line} {symbol}"),
        }
    };
    let question = format!(
        "How many {symbol} may {} pay in 24 hours at most? (--daily-limit)",
        name.map_or("the account".into(), |name| format!("the account {name}"))
    );
    let check = |line: &str| policy::read_limit(&as_flag(line), accounts).map(drop);
    optional(&question, check, out).as_deref().map(as_flag)
}
