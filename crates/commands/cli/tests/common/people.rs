//! Shows tests what requesters, approvers and operators see, on any chain.

use serde_json::Value;

use super::ui::Ui;
use super::{Dev, Home, text, until, until_status};

/// A cluster of `quorate dev` with one trustee, and its web pages.
pub(crate) struct People<C> {
    pub(crate) ui: Ui,
    pub(crate) dev: Dev,
    pub(crate) chain: C,
    pub(crate) home: Home,
}

impl<C> People<C> {
    /// Starts the cluster with this value of `--chain`. `reach` gets the URL of the chain.
    pub(crate) fn on(home: Home, chain: &str, reach: impl Fn(&str) -> C) -> Self {
        let dev = Dev::start(&home, &["--chain", chain, "--nodes", "1"]);
        Self {
            ui: Ui::start(&home),
            chain: reach(text(&dev.ready()["chain"]["rpc_url"])),
            dev,
            home,
        }
    }

    pub(crate) fn account(&self) -> String {
        text(&self.dev.ready()["chain"]["account"]).into()
    }

    pub(crate) fn config(&self) -> String {
        format!("--config {}", text(&self.dev.node(1)["config"]))
    }

    /// Everything that a command prints, whether or not it succeeds. `_` stands for a space within an
    /// amount.
    pub(crate) fn says(&self, words: &str) -> String {
        let words = Vec::from_iter(words.split(' ').map(|it| {
            if it.starts_with(|it: char| it.is_ascii_digit()) {
                it.replace('_', " ")
            } else {
                it.into()
            }
        }));
        let run = self
            .home
            .run(&Vec::from_iter(words.iter().map(String::as_str)));
        run.stdout + &run.stderr
    }

    #[track_caller]
    pub(crate) fn until_says(&self, words: &str, part: &str) -> String {
        until(part, || {
            Some(self.says(words)).filter(|it| it.contains(part))
        })
    }

    #[track_caller]
    pub(crate) fn until_state(&self, id: &str, state: &str) -> Value {
        until_status(&self.home, "node1", id, |it| it["state"] == state)
    }

    pub(crate) fn write(&self, file: &str, text: &str) {
        std::fs::write(self.home.path().join(file), text).expect(file);
    }

    pub(crate) fn write_book(&self, text: &str) {
        self.write("cluster/node1/data/address-book.toml", text);
    }
}
