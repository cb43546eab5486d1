//! Collects the changes that the operator's answers call for, shows them, and makes them.

use std::path::{Path, PathBuf};

use quorate_crypto::file;
use quorate_http::Endpoint;
use quorate_node::config::Explained;
use quorate_protocol::command;
use serde_json::{Value, json};

use super::{Accepted, Wishes, backups, is_none, pages, policy};
use crate::commands::policy::install::install;
use crate::config_file::{self, Setting, path, text};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::Out;
use crate::setup_answers::{Answers, BACKUP_SCHEDULE, GATEWAY_CONFIG, Topic};
use crate::setup_dirs::Home;

const NOTIFY_URL: &str = "notify-url";

/// How one file changes.
pub(super) enum Edit {
    /// A setting in a node's configuration.
    Set(Setting),
    /// The whole file, with this mode.
    Write(Vec<u8>, u32),
    /// A policy, which keeps its owner.
    Policy(String),
    /// The gateway's TLS certificate, and its context if there is no package.
    GatewayIdentity,
}

pub(super) struct Change {
    pub(super) path: PathBuf,
    /// What the operator is shown. It holds no secret.
    pub(super) what: String,
    pub(super) edit: Edit,
}

pub(crate) struct Plan {
    /// The first account's directory.
    pub(super) home: Home,
    pub(super) earlier: Answers,
    pub(super) answers: Answers,
    /// Whether the answers are stored. A trustee of an earlier release gets no checklist unasked.
    is_recorded: bool,
    changes: Vec<Change>,
}

/// The error for an answer that would undo an operator's own work.
pub(super) fn edited(what: impl std::fmt::Display, flag: &str) -> Failure {
    Failure::named(
        "EDITED_BY_HAND",
        format!("nothing was written, because {flag} would replace {what}, which the set-up has not written"),
    )
    .hint(format!("make the change there yourself, and leave {flag} out"))
}

/// The error does not repeat the URL, because that is a secret.
pub(super) fn check_notify_url(url: &str) -> Outcome {
    match url.parse::<Endpoint>() {
        Ok(endpoint) if endpoint.is_private() => Ok(()),
        _ => Err(Failure::usage("--notify-url must be one https:// URL")),
    }
}

/// Lets the node's user read the files that its configuration now names.
fn hand_over(account: &Accepted) -> Outcome {
    let home = &account.home;
    let explained = Explained::load(Some(&home.config()), &[]).map_err(Failure::usage)?;
    let read_by_node = explained.files().into_iter().map(|(_, path)| path);
    home.hand_over(&explained.config.node.data_dir, read_by_node)
}

impl Plan {
    pub(super) fn new(wishes: &Wishes, home: &Home, accounts: &[Accepted]) -> Outcome<Self> {
        let earlier = Answers::read(home)?;
        let mut plan = Self {
            is_recorded: earlier.is_some() || home.pinned().is_none() || !wishes.is_empty(),
            answers: earlier.clone().unwrap_or_default(),
            earlier: earlier.unwrap_or_default(),
            home: home.first(),
            changes: Vec::new(),
        };
        pages::plan(&mut plan, wishes, accounts)?;
        policy::plan(&mut plan, wishes, accounts)?;
        plan.notifications(wishes.notify_url.as_deref(), accounts)?;
        backups::plan(&mut plan, wishes, accounts)?;
        Ok(plan)
    }

    /// Notes whether the operator has declined a topic. Returns any other answer.
    pub(super) fn wanted<'a>(&mut self, topic: Topic, answer: Option<&'a str>) -> Option<&'a str> {
        let answer = answer?.trim();
        if is_none(answer) {
            self.answers.declined.insert(topic);
            return None;
        }
        self.answers.declined.remove(&topic);
        Some(answer)
    }

    pub(super) fn add(&mut self, path: PathBuf, what: impl Into<String>, edit: Edit) {
        let what = what.into();
        self.changes.push(Change { path, what, edit });
    }

    /// Writes a file, unless it already has these contents.
    pub(super) fn write(&mut self, path: PathBuf, what: &str, contents: &[u8], mode: u32) {
        if file::read(&path).ok().as_deref() != Some(contents) {
            self.add(path, what, Edit::Write(contents.to_vec(), mode));
        }
    }

    /// Sets a key for all accounts if `flag` was given in this run. Otherwise only a new account
    /// gets it, because the operator may have removed the key from another on purpose.
    ///
    /// `earlier` is the value that an earlier run has set, which may be replaced.
    pub(super) fn set(
        &mut self,
        accounts: &[Accepted],
        flag: Option<&str>,
        setting: &Setting,
        earlier: Option<toml::Value>,
    ) -> Outcome {
        let (key, value) = setting;
        for account in accounts
            .iter()
            .filter(|account| flag.is_some() || account.is_new)
        {
            let config = account.home.config();
            let present = config_file::get(&config, key);
            if present.as_ref() == Some(value) {
                continue;
            }
            if present.is_none() || present == earlier {
                self.add(
                    config,
                    format!("{key} = {value}"),
                    Edit::Set(setting.clone()),
                );
            } else if let Some(flag) = flag {
                return Err(edited(format!("{key} in {}", config.display()), flag));
            }
        }
        Ok(())
    }

    fn notifications(&mut self, answer: Option<&str>, accounts: &[Accepted]) -> Outcome {
        const FLAG: &str = "--notify-url";
        let file = self.home.file(NOTIFY_URL);
        let digest = |url: &str| Some(blake3::hash(url.trim().as_bytes()).to_string());
        let url = self.wanted(Topic::Notifications, answer);
        if let Some(url) = url {
            check_notify_url(url)?;
            let present = files::read_text(&file).ok().and_then(|text| digest(&text));
            if present.is_some()
                && present != digest(url)
                && present != self.earlier.notify_url_digest
            {
                return Err(edited(file.display(), FLAG));
            }
            if let Some(account) = accounts
                .iter()
                .find(|account| account.home.setting("notify.url").is_some())
            {
                return Err(edited(
                    format!("notify.url in {}", account.home.config().display()),
                    FLAG,
                ));
            }
            self.answers.notify_url_digest = digest(url);
            let contents = format!("{url}\n");
            self.write(
                file.clone(),
                "the webhook's URL",
                contents.as_bytes(),
                file::SECRET,
            );
        }
        if url.is_some() || self.answers.notify_url_digest.is_some() && file.exists() {
            let flag = url.and(Some(FLAG));
            self.set(accounts, flag, &path("notify.url_path", &file), None)?;
            self.set(accounts, flag, &text("notify.format", "slack"), None)?;
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(crate) fn answers(&self) -> &Answers {
        &self.answers
    }

    pub(super) fn show(&self, out: Out) {
        let mut last: Option<&Path> = None;
        for change in &self.changes {
            if last.replace(&change.path) != Some(&change.path) {
                out.line(format!("will write {}", change.path.display()));
            }
            out.line(format!("  {}", change.what));
        }
    }

    pub(crate) fn json(&self) -> Value {
        let each = |change: &Change| json!({ "path": change.path, "what": change.what });
        self.changes.iter().map(each).collect()
    }

    /// The answers are stored last. A run that was cut off is then finished by repeating it, because
    /// every file has what either the earlier or the new answers produce.
    pub(crate) fn apply(&self, accounts: &[Accepted]) -> Outcome {
        for Change { path, edit, .. } in &self.changes {
            match edit {
                Edit::Set(setting) => config_file::set(path, std::slice::from_ref(setting))?,
                Edit::Write(contents, mode) => {
                    file::create_private_dir(&path.with_file_name("")).map_err(Failure::failed)?;
                    file::write_atomic(path, contents, *mode).map_err(Failure::failed)?;
                }
                Edit::Policy(text) => install(path, text.as_bytes())?,
                Edit::GatewayIdentity => pages::create_identity(&self.home)?,
            }
        }
        if !self.is_empty() {
            accounts.iter().try_for_each(hand_over)?;
        }
        match self.is_recorded {
            true => self.answers.write(&self.home),
            false => Ok(()),
        }
    }

    /// The step that makes running services read their new settings. A node reloads only its policy.
    pub(crate) fn restart(&self) -> Option<String> {
        let is_read_at_start = |change: &Change| !matches!(change.edit, Edit::Policy(_));
        let how = match self.home.is_system() {
            true => "systemctl restart quorate.target",
            false => "your nodes and your gateway",
        };
        self.changes
            .iter()
            .any(is_read_at_start)
            .then(|| format!("When no other trustee's node is down or restarting, restart: {how}"))
    }

    /// What the package's services would do by themselves.
    pub(crate) fn steps_without_package(&self) -> Vec<String> {
        let writes = |name: &str| {
            let path = self.home.file(name);
            !self.home.is_system() && self.changes.iter().any(|change| change.path == path)
        };
        let mut steps = Vec::new();
        if writes(GATEWAY_CONFIG) {
            let start = command!(
                "quorate gateway --config {}",
                self.home.file(GATEWAY_CONFIG)
            );
            steps.push(format!("Start your gateway: {}", start.line()));
        }
        if writes(BACKUP_SCHEDULE) {
            let backup = command!("quorate backup --scheduled --config {}", self.home.config());
            steps.push(format!(
                "Have cron or a timer run this every day: {}",
                backup.line()
            ));
        }
        steps
    }
}
