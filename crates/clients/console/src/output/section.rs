//! Holds back what a command prints about one of several accounts. The accounts can then be asked
//! at the same time without mixing their lines, and their JSON becomes one document.

use std::cell::RefCell;

use serde_json::Value;

tokio::task_local! {
    static OPEN: RefCell<Section>;
}

/// What a command has printed about one account.
#[derive(Default)]
pub(crate) struct Section {
    pub(crate) account: String,
    /// The text for standard output.
    pub(crate) text: String,
    /// The remarks for standard error.
    pub(crate) notes: Vec<String>,
    pub(crate) json: Option<Value>,
}

impl Section {
    /// Runs `work`, and collects what it prints through an [`Out`](super::Out).
    pub(crate) async fn collect<T>(account: &str, work: impl Future<Output = T>) -> (Self, T) {
        let empty = RefCell::new(Self {
            account: account.to_owned(),
            ..Self::default()
        });
        let collecting = async {
            let result = work.await;
            (OPEN.with(RefCell::take), result)
        };
        OPEN.scope(empty, collecting).await
    }

    /// Calls `act` with the section that the caller prints into, if there is one.
    pub(crate) fn with_open<T>(act: impl FnOnce(&mut Self) -> T) -> Option<T> {
        OPEN.try_with(|open| act(&mut open.borrow_mut())).ok()
    }

    pub(crate) fn is_open() -> bool {
        Self::with_open(|_| ()).is_some()
    }
}
