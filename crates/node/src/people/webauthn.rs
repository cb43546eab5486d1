//! Verifies what a browser and a passkey send, as sections 7.1 and 7.2 of WebAuthn Level 2 describe.
//! Attestation is not used, because an operator activates each key.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{self, ParsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorate_protocol::wire::{PasskeyAssertion, RegisterPasskeyRequest};
use serde::Deserialize;

use crate::shared::pages::PagesUrl;

/// The flags that say that a person has touched the authenticator, and has unlocked it.
const PRESENT_AND_VERIFIED: u8 = 0b101;

/// The most bytes of a key, of client data or of authenticator data.
const MOST_BYTES: usize = 4_096;

/// A registered public key.
#[derive(Clone, Debug)]
pub(crate) struct Passkey {
    pub(crate) credential_id: Vec<u8>,
    pub(crate) algorithm: i32,
    pub(crate) public_key: Vec<u8>,
    /// The highest signature counter so far. Passkeys that are synchronised keep it at 0.
    pub(crate) counter: u32,
}

/// Browsers add further fields, so the text cannot be compared with a template.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientData {
    r#type: String,
    challenge: String,
    origin: String,
    #[serde(default)]
    cross_origin: bool,
}

pub(crate) fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}

/// Checks what both ceremonies have in common, and returns the challenge and the counter.
fn check(
    kind: &str,
    url: &PagesUrl,
    client_data: &[u8],
    authenticator_data: &[u8],
) -> Result<(String, u32), String> {
    if client_data.len().max(authenticator_data.len()) > MOST_BYTES {
        return Err(format!("its data has more than {MOST_BYTES} bytes"));
    }
    let client: ClientData =
        serde_json::from_slice(client_data).map_err(|_| "its client data cannot be read")?;
    let Some([party @ .., flags, a, b, c, d]) = authenticator_data.first_chunk::<37>() else {
        return Err("its authenticator data is too short".into());
    };
    if client.r#type != kind {
        Err(format!("its type is not {kind}"))
    } else if client.origin != url.origin() {
        Err(format!(
            "it was used on {:.100?}, but it is for {url}",
            client.origin
        ))
    } else if client.cross_origin {
        Err("it was used in a frame of another site".into())
    } else if party[..] != sha256(url.host().as_bytes()) {
        Err(format!("it does not belong to the host {}", url.host()))
    } else if flags & PRESENT_AND_VERIFIED != PRESENT_AND_VERIFIED {
        Err("the device did not verify the person with a PIN, a fingerprint or a face".into())
    } else {
        Ok((client.challenge, u32::from_be_bytes([*a, *b, *c, *d])))
    }
}

impl Passkey {
    pub(crate) fn register(url: &PagesUrl, new: &RegisterPasskeyRequest) -> Result<Self, String> {
        let (_, counter) = check(
            "webauthn.create",
            url,
            &new.client_data,
            &new.authenticator_data,
        )?;
        if !(1..1_024).contains(&new.credential_id.len()) || new.public_key.len() > MOST_BYTES {
            return Err("its id or its public key has a wrong length".into());
        }
        let passkey = Self {
            credential_id: new.credential_id.clone(),
            algorithm: new.algorithm,
            public_key: new.public_key.clone(),
            counter,
        };
        passkey.key().map(|_| passkey)
    }

    fn key(&self) -> Result<ParsedPublicKey, String> {
        let algorithm: &'static dyn signature::VerificationAlgorithm = match self.algorithm {
            -7 => &signature::ECDSA_P256_SHA256_ASN1,
            -8 => &signature::ED25519,
            -257 => &signature::RSA_PKCS1_2048_8192_SHA256,
            other => {
                return Err(format!(
                    "its algorithm {other} is not ES256, Ed25519 or RS256"
                ));
            }
        };
        ParsedPublicKey::new(algorithm, &self.public_key)
            .map_err(|_| "its public key is not valid".into())
    }

    /// A fingerprint that a person can read out.
    pub(crate) fn code(&self) -> String {
        let digits = hex::encode_upper(&sha256(&self.public_key)[..6]);
        [&digits[..4], &digits[4..8], &digits[8..]].join("-")
    }

    /// Checks that this passkey has signed `text` on the pages at `url`, and returns its new counter.
    pub(crate) fn verify(
        &self,
        url: &PagesUrl,
        text: &str,
        assertion: &PasskeyAssertion,
    ) -> Result<u32, String> {
        let (client_data, authenticator_data) =
            (&assertion.client_data, &assertion.authenticator_data);
        let (challenge, counter) = check("webauthn.get", url, client_data, authenticator_data)?;
        if challenge != URL_SAFE_NO_PAD.encode(sha256(text.as_bytes())) {
            return Err("it has signed another challenge".into());
        }
        let signed = [&authenticator_data[..], &sha256(client_data)].concat();
        self.key()?
            .verify_sig(&signed, &assertion.signature)
            .map_err(|_| "its signature is not valid")?;
        match self.counter > 0 && counter <= self.counter {
            true => Err("its signature counter has not risen, so it may have been copied".into()),
            false => Ok(counter),
        }
    }
}
