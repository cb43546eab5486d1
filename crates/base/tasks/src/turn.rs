//! Lets a few calls compute at a time. A call ends its turn when it begins to wait for something slow,
//! such as a chain, and never takes another, so that no two calls can wait for each other.

use std::cell::Cell;

use tokio::sync::OwnedSemaphorePermit;

tokio::task_local! {
    static TURN: Cell<Option<OwnedSemaphorePermit>>;
}

/// Runs some work, which holds `turn` until it ends or calls [`end`].
pub fn holding<Work: Future>(
    turn: Option<OwnedSemaphorePermit>,
    work: Work,
) -> impl Future<Output = Work::Output> {
    TURN.scope(Cell::new(turn), work)
}

/// Lets the next call compute. It does nothing in work that has no turn.
pub fn end() {
    drop(TURN.try_with(Cell::take));
}
