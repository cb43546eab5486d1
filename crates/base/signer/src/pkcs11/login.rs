//! Opens a session and logs in, without repeating a PIN that the token has called wrong.
//!
//! Tokens lock or erase themselves after a few wrong PINs, and a service manager restarts a node
//! many times a minute. So a marker file is made durable before each login, and removed only when
//! the token has not counted a wrong PIN. While the marker exists, no login is tried.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use cryptoki::context::Pkcs11;
use cryptoki::error::{Error, RvError};
use cryptoki::session::{Session, SessionState, UserType};
use cryptoki::slot::{Slot, TokenInfo};
use quorate_crypto::file;

use super::TokenUri;
use crate::SignError::{self, Unavailable};

/// How long to wait before the second and last login at a token that may be throttling.
const THROTTLED: Duration = Duration::from_secs(2);

const MARKER: &str = "A login to a PKCS#11 token failed or was interrupted. Quorate does not try \
     again while this file exists.\nCorrect the PIN first, because the token may lock itself.\n";

/// A session that may not be logged in yet.
pub(super) struct Opened<'a> {
    module: &'a Pkcs11,
    slot: Slot,
    token: TokenInfo,
    session: Session,
}

/// Finds the one token that the URI names. A PIN must never be sent to another token.
fn token(module: &Pkcs11, uri: &TokenUri) -> Result<(Slot, TokenInfo), SignError> {
    let slots = module.get_slots_with_token()?.into_iter();
    let tokens = slots.filter_map(|slot| Some((slot, module.get_token_info(slot).ok()?)));
    let tokens = tokens.filter(|(_, token)| token.token_initialized());
    let (mut named, others): (Vec<_>, Vec<_>) =
        tokens.partition(|(slot, token)| uri.matches(*slot, token));
    let labels: Vec<_> = others.iter().map(|(_, token)| token.label()).collect();
    match named.pop() {
        Some(token) if named.is_empty() => Ok(token),
        Some(_) => Err(Unavailable(
            "several tokens match: add token= or serial= to the URI".into(),
        )),
        None => Err(Unavailable(format!(
            "the token is not present, or this user cannot access it. The module offers {labels:?}"
        ))),
    }
}

pub(super) fn open<'a>(
    module: &'a Pkcs11,
    uri: &TokenUri,
    writes: bool,
) -> Result<Opened<'a>, SignError> {
    let (slot, token) = token(module, uri)?;
    let session = match (token.write_protected(), writes) {
        (true, _) => module.open_ro_session(slot)?,
        (false, true) => module.open_rw_session(slot)?,
        // Some versions of CloudHSM have no read-only sessions.
        (false, false) => module
            .open_ro_session(slot)
            .or_else(|_| module.open_rw_session(slot))?,
    };
    Ok(Opened {
        module,
        slot,
        token,
        session,
    })
}

pub(super) fn log_in(
    opened: Opened<'_>,
    uri: &TokenUri,
    state: Option<&Path>,
) -> Result<Session, SignError> {
    let Opened {
        module,
        slot,
        token,
        session,
    } = opened;
    // Other threads and `quorate doctor` must see the result of this attempt before their own.
    let dir = state.map(lock).transpose()?;
    let now = session.get_session_info()?.session_state();
    if matches!(now, SessionState::RoUser | SessionState::RwUser) {
        return Ok(session);
    }
    if token.user_pin_locked() {
        return Err(Unavailable(
            "the token has locked its PIN: have its security officer reset it".into(),
        ));
    }
    let name = token
        .serial_number()
        .chars()
        .filter(char::is_ascii_alphanumeric);
    let marker =
        state.map(|dir| dir.join(quorate_files::PIN_REFUSED.with(&String::from_iter(name))));
    let refused = |why: &str| {
        let then = marker.as_ref().map_or("repeat the command".into(), |it| {
            format!("delete {}", it.display())
        });
        Unavailable(format!(
            "{why}. The PIN is not tried again, because the token could lock itself. Make sure \
             that {} holds the right PIN, and then {then}",
            uri.pin_file.display()
        ))
    };
    let pin = uri.pin().map_err(Unavailable)?;
    if let Some(marker) = &marker {
        if marker.exists() {
            let text = fs::read_to_string(marker).unwrap_or_default();
            let why = text.strip_prefix(MARKER).and_then(|it| it.lines().next());
            return Err(refused(why.unwrap_or(
                "the token refused the PIN earlier, or that login was interrupted",
            )));
        }
        file::write_new(marker, MARKER.as_bytes(), file::PUBLIC).map_err(unrecorded)?;
    }
    let mut result = session.login(UserType::User, Some(&pin));
    // CloudHSM throttles with this code, but other modules use it for a wrong PIN.
    if matches!(result, Err(Error::Pkcs11(RvError::FunctionFailed, _))) {
        std::thread::sleep(THROTTLED);
        if module
            .get_token_info(slot)
            .is_ok_and(|it| !has_counted_a_wrong_pin(&it))
        {
            result = session.login(UserType::User, Some(&pin));
        }
    }
    let result = match result {
        Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => Ok(session),
        Err(Error::Pkcs11(code, _)) if !is_outage(code) => {
            let why = match code {
                RvError::PinIncorrect => format!("the token refused the PIN ({code:?})"),
                _ => format!("C_Login failed with {code:?}, which may mean a wrong PIN"),
            };
            if let Some(marker) = &marker {
                // The marker prevents further logins even if the reason cannot be added.
                let _ = fs::write(marker, format!("{MARKER}{why}\n"));
            }
            return Err(refused(&why));
        }
        Err(error) => Err(error.into()),
    };
    if let Some((marker, dir)) = marker.zip(dir) {
        fs::remove_file(marker)
            .and_then(|()| dir.sync_all())
            .map_err(unrecorded)?;
    }
    result
}

fn has_counted_a_wrong_pin(token: &TokenInfo) -> bool {
    token.user_pin_count_low() || token.user_pin_final_try() || token.user_pin_locked()
}

/// Whether the login did not reach the token. Any other error counts as a wrong PIN, because
/// modules do not all report one with the code that the standard gives.
fn is_outage(code: RvError) -> bool {
    matches!(
        code,
        RvError::DeviceError
            | RvError::DeviceRemoved
            | RvError::TokenNotPresent
            | RvError::SessionClosed
            | RvError::SessionHandleInvalid
            | RvError::SessionCount
    )
}

fn lock(dir: &Path) -> Result<File, SignError> {
    file::create_private_dir(dir).map_err(unrecorded)?;
    let locked = File::open(dir).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|error| unrecorded(format!("{}: {error}", dir.display())))
}

fn unrecorded(error: impl std::fmt::Display) -> SignError {
    Unavailable(format!("the login cannot be recorded: {error}"))
}
