//! An authenticator in software, whose every field a test can make wrong.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use quorate_protocol::wire::{
    PasskeyAssertion, PasskeyChallenge, RegisterAttestationRequest, RegisterPasskeyRequest,
};
use serde_json::{Value, json};

pub const URL: &str = "https://pay.example.org/quorate/";

pub enum Passkey {
    Es256(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
    Rs256(RsaKeyPair),
}

/// What the browser and the authenticator say about one use.
pub struct Ceremony {
    pub client: Value,
    pub host: &'static str,
    pub flags: u8,
    pub counter: u32,
}

pub fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}

impl Ceremony {
    fn new(kind: &str, text: &str) -> Self {
        let challenge = URL_SAFE_NO_PAD.encode(sha256(text.as_bytes()));
        Self {
            client: json!({ "type": kind, "challenge": challenge, "origin": "https://pay.example.org", "later_field": 1 }),
            host: "pay.example.org",
            flags: 0b101,
            counter: 0,
        }
    }

    fn data(&self) -> (Vec<u8>, Vec<u8>) {
        let parts = [
            &sha256(self.host.as_bytes())[..],
            &[self.flags],
            &self.counter.to_be_bytes(),
        ];
        (self.client.to_string().into(), parts.concat())
    }
}

impl Passkey {
    /// One passkey of each algorithm.
    pub fn all() -> [Self; 3] {
        [
            Self::Es256(
                EcdsaKeyPair::generate(&signature::ECDSA_P256_SHA256_ASN1_SIGNING).unwrap(),
            ),
            Self::Ed25519(Ed25519KeyPair::generate().unwrap()),
            Self::Rs256(RsaKeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap()),
        ]
    }

    fn public(&self) -> (i32, Vec<u8>) {
        match self {
            Self::Es256(key) => (-7, key.public_key().as_der().unwrap().as_ref().to_vec()),
            Self::Ed25519(key) => (-8, key.public_key().as_der().unwrap().as_ref().to_vec()),
            Self::Rs256(key) => (-257, key.public_key().as_der().unwrap().as_ref().to_vec()),
        }
    }

    pub fn id(&self) -> Vec<u8> {
        sha256(&self.public().1)
    }

    pub fn registration(&self, link: &str) -> RegisterPasskeyRequest {
        assert!(link.starts_with(URL), "{link}");
        self.registration_with(link, |_| {})
    }

    pub fn registration_with(
        &self,
        link: &str,
        change: impl FnOnce(&mut Ceremony),
    ) -> RegisterPasskeyRequest {
        let mut ceremony = Ceremony::new("webauthn.create", "");
        change(&mut ceremony);
        let (client_data, authenticator_data) = ceremony.data();
        let (algorithm, public_key) = self.public();
        RegisterPasskeyRequest {
            token: link.split_once("/join?token=").unwrap().1.into(),
            credential_id: self.id(),
            algorithm,
            public_key,
            client_data,
            authenticator_data,
        }
    }

    /// The same registration as an attestation object, for a passkey with a backup and an extension.
    pub fn attestation(&self, link: &str, challenge: &[u8]) -> RegisterAttestationRequest {
        let bytes =
            |head: &[u8], it: &[u8]| [head, &[0x59], &(it.len() as u16).to_be_bytes(), it].concat();
        let cose = match self {
            Self::Es256(key) => {
                let (x, y) = key.public_key().as_ref()[1..].split_at(32);
                [
                    bytes(b"\xa5\x01\x02\x03\x26\x20\x01\x21", x),
                    bytes(b"\x22", y),
                ]
                .concat()
            }
            Self::Ed25519(key) => bytes(
                b"\xa4\x01\x01\x03\x27\x20\x06\x21",
                key.public_key().as_ref(),
            ),
            Self::Rs256(key) => {
                // The modulus keeps the leading zero that it has in DER.
                let n = &key.public_key().as_ref()[8..265];
                [
                    bytes(b"\xa4\x01\x03\x03\x39\x01\x00\x20", n),
                    bytes(b"\x21", &[1, 0, 1]),
                ]
                .concat()
            }
        };
        let mut ceremony = Ceremony::new("webauthn.create", "");
        ceremony.client["challenge"] = URL_SAFE_NO_PAD.encode(challenge).into();
        ceremony.flags = 0b1101_1101;
        let (client_data, head) = ceremony.data();
        let data = [
            &head[..],
            &[0; 17],
            &[32],
            &self.id(),
            &cose,
            b"\xa1\x6bcredProtect\x02",
        ];
        RegisterAttestationRequest {
            token: self.registration(link).token,
            client_data,
            attestation_object: bytes(
                b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData",
                &data.concat(),
            ),
            transports: vec!["usb".into(), "nfc".into()],
        }
    }

    pub fn sign(
        &self,
        challenge: &PasskeyChallenge,
        change: impl FnOnce(&mut Ceremony),
    ) -> PasskeyAssertion {
        let mut ceremony = Ceremony::new("webauthn.get", &challenge.text);
        change(&mut ceremony);
        let (client_data, authenticator_data) = ceremony.data();
        let (signed, random) = (
            [&authenticator_data[..], &sha256(&client_data)].concat(),
            SystemRandom::new(),
        );
        let signature = match self {
            Self::Es256(key) => key.sign(&random, &signed).unwrap().as_ref().to_vec(),
            Self::Ed25519(key) => key.sign(&signed).as_ref().to_vec(),
            Self::Rs256(key) => {
                let mut bytes = vec![0; key.public_modulus_len()];
                key.sign(&signature::RSA_PKCS1_SHA256, &random, &signed, &mut bytes)
                    .unwrap();
                bytes
            }
        };
        PasskeyAssertion {
            challenge: Some(challenge.clone()),
            credential_id: self.id(),
            client_data,
            authenticator_data,
            signature,
        }
    }
}
