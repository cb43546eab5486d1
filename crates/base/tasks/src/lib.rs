//! Starts background tasks under a name, and notices when one fails.
//!
//! [`spawn`] starts every task that its caller does not wait for. The kind of [`Task`] says what
//! follows when it panics or ends early:
//!
//! | kind | is for | after a failure |
//! |---|---|---|
//! | [`Task::restarted`] | a loop that can begin again as it does when the node starts | It starts again after a pause, which doubles from 1 s to 1 min. |
//! | [`Task::vital`] | work that signing depends on, and whose state is lost with it | The node ends, and its service manager starts it again. |
//! | [`Task::job`] | one piece of work, such as a call or a connection | Nothing, because whoever needs the work asks again. |
//!
//! Every failure is logged, and recorded by the [`Supervisor`] of the runtime. A runtime without one,
//! such as that of a command, only logs it.
//!
//! A task may also divide its work among the tasks of a `JoinSet`, if it reads their results with
//! [`joined`]. Their panics are then its own.
//!
//! [`turn`] lets a call that only waits make way for its caller's next one.
//!
//! This crate must not know what a task does, or how a failure reaches an operator.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod supervisor;
mod task;
pub mod turn;

pub use supervisor::{Cause, Consequence, Failure, Supervisor};
pub use task::{End, Handle, Task, joined, spawn, spawn_thread};
