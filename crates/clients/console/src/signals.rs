//! Waits for the signals that stop the process or make it read its configuration again.
//!
//! Each function installs its handlers when it is called, and not when its future is first polled.
//! Another program may send a signal as soon as a command prints that it is ready, and without a
//! handler that signal would kill the process.

use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGTERM, SIGINT (Ctrl-C) or SIGHUP, and returns its name. Waits forever if the
/// handlers cannot be installed.
pub fn until_told_to_stop() -> impl Future<Output = &'static str> {
    let (terminated, hangup) = (until_terminated(), until(SignalKind::hangup()));
    async {
        tokio::select! {
            name = terminated => name,
            () = hangup => "SIGHUP",
        }
    }
}

/// Waits for SIGTERM or SIGINT, and returns its name.
pub fn until_terminated() -> impl Future<Output = &'static str> {
    let (terminate, interrupt) = (
        until(SignalKind::terminate()),
        until(SignalKind::interrupt()),
    );
    async {
        tokio::select! {
            () = terminate => "SIGTERM",
            () = interrupt => "SIGINT",
        }
    }
}

fn until(kind: SignalKind) -> impl Future<Output = ()> {
    let signal = signal(kind);
    async {
        match signal {
            Ok(mut signal) => {
                signal.recv().await;
            }
            Err(_) => std::future::pending().await,
        }
    }
}

/// Calls `act` for each SIGHUP, for as long as it is polled.
pub fn at_every_hangup(mut act: impl FnMut()) -> impl Future<Output = ()> {
    let hangups = signal(SignalKind::hangup());
    async move {
        let Ok(mut hangups) = hangups else {
            return std::future::pending().await;
        };
        while hangups.recv().await.is_some() {
            act();
        }
    }
}
