//! Catches panics, so that a panic fails only its own schedule and the other schedules still run.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind, set_hook, take_hook};
use std::sync::Once;

thread_local! {
    /// Whether a panic here would be caught, and then, whether it is told aloud.
    static LISTENING: Cell<Option<bool>> = const { Cell::new(None) };
    static SAID: RefCell<String> = const { RefCell::new(String::new()) };
}

static HOOK: Once = Once::new();

/// What a panic is called among the invariants.
pub const PANIC: &str = "panic";

/// Runs `work`, and returns the message and location of its panic, if any. The panic is also
/// printed if `aloud` is set and a backtrace is requested. Panics on other threads are printed as
/// usual.
pub fn caught<T>(aloud: bool, work: impl FnOnce() -> T) -> Result<T, String> {
    HOOK.call_once(|| {
        let previous = take_hook();
        set_hook(Box::new(move |info| {
            let aloud = match LISTENING.get() {
                None => true,
                Some(aloud) => {
                    SAID.replace(words(info));
                    aloud && std::env::var_os("RUST_BACKTRACE").is_some()
                }
            };
            if aloud {
                previous(info);
            }
        }));
    });
    let outer = LISTENING.replace(Some(aloud));
    let done = catch_unwind(AssertUnwindSafe(work));
    LISTENING.set(outer);
    done.map_err(|_| SAID.take())
}

fn words(info: &PanicHookInfo<'_>) -> String {
    let message = info.payload_as_str().unwrap_or("a panic without a message");
    match info.location() {
        Some(at) => format!("{message} ({}:{})", at.file(), at.line()),
        None => message.to_owned(),
    }
}
