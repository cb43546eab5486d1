//! Lists what a new trustee still has to do. `quorate setup` ends with the open items, and
//! `quorate status` ticks them off.

use quorate_protocol::command;
use quorate_wire::v1::{Person, PersonState};
use serde_json::{Value, json};

use crate::output::{Out, Tone};
use crate::setup_answers::{Answers, BACKUP_SCHEDULE, GATEWAY_CONFIG, Topic};
use crate::setup_dirs::Home;

pub(crate) struct Item {
    /// The name in the JSON output.
    pub(crate) name: &'static str,
    pub(crate) is_done: bool,
    /// What has been reached, or else what to do.
    pub(crate) text: String,
}

impl Item {
    pub(crate) fn new(name: &'static str, is_done: bool, done: &str, open: String) -> Self {
        let text = if is_done { done.to_owned() } else { open };
        Self {
            name,
            is_done,
            text,
        }
    }
}

/// The items for which the trustee's files suffice.
pub(crate) fn of_files(home: &Home, answers: &Answers) -> Vec<Item> {
    let dir = home.dir_flag();
    let accounts = home.each();
    let is_everywhere = |keys: &[&str]| {
        let mut accepted = accounts.iter().filter(|account| account.pinned().is_some());
        accepted.all(|account| keys.iter().any(|key| account.setting(key).is_some()))
    };
    let pages = Item::new(
        "pages",
        is_everywhere(&["node.pages_url"]) && home.file(GATEWAY_CONFIG).exists(),
        "The pages are configured.",
        format!(
            "Give your people pages: {}",
            command!(
                "quorate setup configure --pages-url https://pay.example.org/ --pages-cert FILE --pages-key FILE --dir {}",
                dir
            )
            .line()
        ),
    );
    let notifications = Item::new(
        "notifications",
        is_everywhere(&["notify.url_path", "notify.url"]),
        "Notifications are configured.",
        format!(
            "Announce requests and alerts in Slack: {}",
            command!("quorate setup configure --notify-url URL --dir {}", dir).line()
        ),
    );
    let backups = Item::new(
        "backup_schedule",
        home.file(BACKUP_SCHEDULE).exists() || is_everywhere(&["node.backup_interval_hours"]),
        "Daily backups are configured.",
        format!(
            "Schedule daily backups, with a public key from `age-keygen`: {}",
            command!("quorate setup configure --backup-key KEY --dir {}", dir).line()
        ),
    );
    let all = [
        (Topic::Pages, pages),
        (Topic::Notifications, notifications),
        (Topic::Backups, backups),
    ];
    let wanted = all
        .into_iter()
        .filter(|(topic, _)| !answers.declined.contains(topic));
    wanted.map(|(_, item)| item).collect()
}

/// One item for each of the first people. `known` are the people that the node has.
pub(crate) fn of_people(home: &Home, answers: &Answers, known: &[Person]) -> Vec<Item> {
    let item = |name: &String| {
        let state = known
            .iter()
            .find(|person| person.name == *name)
            .map(Person::state);
        let invite = command!("quorate people invite {}", name);
        let activate = command!("quorate people activate {} --code CODE", name);
        let open = match state {
            Some(PersonState::Invited | PersonState::Registered) => format!(
                "When {name} has used the link, get the code on a call: {}",
                activate.line()
            ),
            // The node does not remember whom an operator has removed.
            _ => format!("Invite {name}, unless they have left: {}", invite.line()),
        };
        let is_done = state == Some(PersonState::Active);
        Item::new("person", is_done, &format!("{name} has a passkey."), open)
    };
    let is_wanted =
        !answers.declined.contains(&Topic::People) && !answers.declined.contains(&Topic::Pages);
    if !answers.people.is_empty() || !is_wanted {
        return answers.people.iter().map(item).collect();
    }
    vec![Item::new(
        "person",
        known
            .iter()
            .any(|person| person.state() == PersonState::Active),
        "Somebody has a passkey.",
        format!(
            "Name the people who approve on the pages: {}",
            command!(
                "quorate setup configure --person NAME --dir {}",
                home.dir_flag()
            )
            .line()
        ),
    )]
}

/// Prints the list while an item is open.
pub(crate) fn print(items: &[Item], out: Out) {
    if items.iter().all(|item| item.is_done) {
        return;
    }
    out.line(out.bold("Your set-up is not finished:"));
    for item in items {
        out.line(match item.is_done {
            true => out.paint(Tone::Faint, format!("  [x] {}", item.text)),
            false => format!("  [ ] {}", item.text),
        });
    }
    out.line(
        "To do without something that `setup configure` offers, give its flag the value none.\n",
    );
}

pub(crate) fn json(items: &[Item]) -> Value {
    let each = |item: &Item| json!({ "item": item.name, "done": item.is_done, "text": item.text });
    items.iter().map(each).collect()
}
