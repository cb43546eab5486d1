//! Verifies what a browser and a passkey send, as sections 7.1 and 7.2 of WebAuthn Level 2 describe.
//! Attestation statements are ignored, because an operator activates each key. So is an assertion's
//! user handle, because a credential's id belongs to only one person.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{self, ParsedPublicKey, RsaPublicKeyComponents};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cbor4ii::core::{Value, dec::Decode as _, utils::SliceReader};
use quorate_node_common::shared::pages::PagesUrl;
use quorate_protocol::wire::{
    PasskeyAssertion, PasskeyCredential, RegisterAttestationRequest, RegisterPasskeyRequest,
};
use serde::Deserialize;

/// The flags that say that a person has touched the authenticator, and has unlocked it.
const PRESENT_AND_VERIFIED: u8 = 0b101;

/// The flags that say that a passkey can have a backup, and has one.
const BACKED_UP: u8 = 0b1_1000;

/// The most bytes of a key, of client data or of authenticator data.
const MOST_BYTES: usize = 4_096;

/// A registered public key.
#[derive(Clone, Debug)]
pub struct Passkey {
    pub(crate) credential_id: Vec<u8>,
    pub(crate) algorithm: i32,
    /// The key's bytes.
    pub public_key: Vec<u8>,
    /// The highest signature counter so far. Passkeys that are synchronised keep it at 0.
    pub(crate) counter: u32,
    pub(crate) is_backed_up: bool,
    /// How a browser reaches the authenticator, separated by spaces.
    pub(crate) transports: String,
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

/// The SHA-256 digest, which WebAuthn uses throughout.
pub fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}

/// The challenge of a registration. An invitation's secret is random and works once, so the node of
/// any account can compare the challenge without storing it.
pub fn registration_challenge(token: &str) -> Vec<u8> {
    sha256(format!("quorate.register.v1 {}", token.trim()).as_bytes())
}

/// An entry of the CBOR map with which `cbor` begins. The decoder limits the depth, and does not
/// trust the lengths in its input.
fn entry(cbor: &[u8], key: &Value) -> Option<Value> {
    match Value::decode(&mut SliceReader::new(cbor)).ok()? {
        Value::Map(all) => Some(all.into_iter().find(|it| it.0 == *key)?.1),
        _ => None,
    }
}

/// Reads the credential in an attestation object, and converts its COSE key (RFC 9053) to DER.
fn unpack(new: &RegisterAttestationRequest) -> Option<RegisterPasskeyRequest> {
    let bytes = |cbor: &[u8], key| match entry(cbor, &key)? {
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    };
    let object = Some(&new.attestation_object).filter(|it| it.len() <= 4 * MOST_BYTES)?;
    let data = bytes(object, Value::Text("authData".into()))?;
    // The id's length follows 37 bytes that every ceremony has, and 16 for the device's model.
    let (len, rest) = data.get(53..)?.split_first_chunk()?;
    let (id, key) = rest.split_at_checked(u16::from_be_bytes(*len).into())?;
    let part = |label| bytes(key, Value::Integer(label));
    let (algorithm, der) = match entry(key, &Value::Integer(3))? {
        Value::Integer(-7) => {
            let point = [vec![4], part(-2)?, part(-3)?].concat();
            (-7, parse(-7, &point).ok()?.as_der())
        }
        Value::Integer(-8) => (-8, parse(-8, &part(-2)?).ok()?.as_der()),
        Value::Integer(-257) => {
            let number = |it: Vec<u8>| Vec::from_iter(it.into_iter().skip_while(|it| *it == 0));
            let (n, e) = (number(part(-1)?), number(part(-2)?));
            (-257, RsaPublicKeyComponents { n, e }.as_der())
        }
        _ => return None,
    };
    Some(RegisterPasskeyRequest {
        token: new.token.clone(),
        credential_id: id.to_vec(),
        algorithm,
        public_key: der.ok()?.as_ref().to_vec(),
        client_data: new.client_data.clone(),
        authenticator_data: data,
    })
}

fn parse(algorithm: i32, public_key: &[u8]) -> Result<ParsedPublicKey, String> {
    let algorithm: &'static dyn signature::VerificationAlgorithm = match algorithm {
        -7 => &signature::ECDSA_P256_SHA256_ASN1,
        -8 => &signature::ED25519,
        -257 => &signature::RSA_PKCS1_2048_8192_SHA256,
        other => {
            return Err(format!(
                "its algorithm {other} is not ES256, Ed25519 or RS256"
            ));
        }
    };
    ParsedPublicKey::new(algorithm, public_key).map_err(|_| "its public key is not valid".into())
}

/// Checks what both ceremonies have in common. Returns the counter, and whether there is a backup.
fn check(
    kind: &str,
    challenge: Option<&[u8]>,
    url: &PagesUrl,
    client_data: &[u8],
    authenticator_data: &[u8],
) -> Result<(u32, bool), String> {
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
    } else if challenge.is_some_and(|it| client.challenge != URL_SAFE_NO_PAD.encode(it)) {
        Err("it has answered another challenge".into())
    } else {
        let counter = u32::from_be_bytes([*a, *b, *c, *d]);
        Ok((counter, flags & BACKED_UP == BACKED_UP))
    }
}

impl Passkey {
    /// The callers of `RegisterPasskey` choose their own challenge, so there is none to compare.
    pub fn register(
        url: &PagesUrl,
        challenge: Option<&[u8]>,
        new: &RegisterPasskeyRequest,
    ) -> Result<Self, String> {
        let (counter, is_backed_up) = check(
            "webauthn.create",
            challenge,
            url,
            &new.client_data,
            &new.authenticator_data,
        )?;
        if !(1..1_024).contains(&new.credential_id.len()) || new.public_key.len() > MOST_BYTES {
            return Err("its id or its public key has a wrong length".into());
        }
        parse(new.algorithm, &new.public_key)?;
        Ok(Self {
            credential_id: new.credential_id.clone(),
            algorithm: new.algorithm,
            public_key: new.public_key.clone(),
            counter,
            is_backed_up,
            transports: String::new(),
        })
    }

    /// Reads a new passkey from its attestation object, or says why that cannot be used.
    pub fn attested(url: &PagesUrl, new: &RegisterAttestationRequest) -> Result<Self, String> {
        let unpacked = unpack(new).ok_or("it has no readable ES256, Ed25519 or RS256 key")?;
        let mut passkey =
            Self::register(url, Some(&registration_challenge(&new.token)), &unpacked)?;
        let transports = new.transports.iter().filter(|it| it.len() <= 32).take(8);
        passkey.transports = Vec::from_iter(transports.cloned()).join(" ");
        Ok(passkey)
    }

    pub(crate) fn credential(&self) -> PasskeyCredential {
        PasskeyCredential {
            id: self.credential_id.clone(),
            transports: self.transports.split_whitespace().map(Into::into).collect(),
        }
    }

    /// A fingerprint that a person can read out.
    pub fn code(&self) -> String {
        let digits = hex::encode_upper(&sha256(&self.public_key)[..6]);
        [&digits[..4], &digits[4..8], &digits[8..]].join("-")
    }

    /// Checks that this passkey has signed `text` on the pages at `url`, and returns its new state.
    pub(crate) fn verify(
        &self,
        url: &PagesUrl,
        text: &str,
        assertion: &PasskeyAssertion,
    ) -> Result<Self, String> {
        let (client_data, authenticator_data) =
            (&assertion.client_data, &assertion.authenticator_data);
        let hash = sha256(text.as_bytes());
        let (counter, is_backed_up) = check(
            "webauthn.get",
            Some(&hash),
            url,
            client_data,
            authenticator_data,
        )?;
        let signed = [&authenticator_data[..], &sha256(client_data)].concat();
        parse(self.algorithm, &self.public_key)?
            .verify_sig(&signed, &assertion.signature)
            .map_err(|_| "its signature is not valid")?;
        match self.counter > 0 && counter <= self.counter {
            true => Err("its signature counter has not risen, so it may have been copied".into()),
            false => Ok(Self {
                counter,
                is_backed_up,
                ..self.clone()
            }),
        }
    }
}
