//! Finds, generates and uses one key pair in a session that is logged in.

use std::path::Path;

use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use quorate_protocol::PublicKey;
use quorate_protocol::wire::SignatureScheme;

use super::TokenUri;
use super::login::{Opened, log_in};
use crate::SignError::{self, WrongKey};
use crate::{Curve, Identity, ecdsa};

/// The DER of the object identifiers 1.3.101.112 and 1.3.132.0.10.
const ED25519: &[u8] = &[0x06, 0x03, 0x2b, 0x65, 0x70];
const SECP256K1: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a];

/// Luna knows Ed25519 by its older identifier, 1.3.6.1.4.1.11591.15.1.
const OLD_ED25519: &[u8] = &[
    0x06, 0x09, 0x2b, 0x06, 0x01, 0x04, 0x01, 0xda, 0x47, 0x0f, 0x01,
];

pub(super) struct KeySession {
    session: Session,
    curve: Curve,
    /// The label and the id that both halves of the key pair have.
    names: Vec<Attribute>,
    private: Option<ObjectHandle>,
}

impl KeySession {
    pub(super) fn new(
        opened: Opened<'_>,
        uri: &TokenUri,
        curve: Curve,
        state: Option<&Path>,
    ) -> Result<Self, SignError> {
        let label = uri.get("object").map(|it| Attribute::Label(it.into()));
        let id = uri.get("id").map(|it| Attribute::Id(it.into()));
        let names: Vec<_> = label.into_iter().chain(id).collect();
        if names.is_empty() {
            return Err(WrongKey(
                "the URI names no key: add object=LABEL or id=%01".into(),
            ));
        }
        Ok(Self {
            session: log_in(opened, uri, state)?,
            curve,
            names,
            private: None,
        })
    }

    /// Gives up a session that `C_Finalize` has ended. Closing it could close a newer session that
    /// has the same handle.
    pub(super) fn abandon(self) {
        std::mem::forget(self.session);
    }

    fn named(&self, more: &[Attribute]) -> Vec<Attribute> {
        [&self.names[..], more].concat()
    }

    fn find(&self, class: ObjectClass) -> Result<ObjectHandle, SignError> {
        match self
            .session
            .find_objects(&self.named(&[Attribute::Class(class)]))?[..]
        {
            [object] => Ok(object),
            [] => Err(WrongKey(format!(
                "the token has no {class} of this name: check the URI"
            ))),
            _ => Err(WrongKey(
                "the token has several keys of this name: add id= to the URI".into(),
            )),
        }
    }

    pub(super) fn identity(&self) -> Result<Identity, SignError> {
        let public = self.find(ObjectClass::PUBLIC_KEY)?;
        let found = self
            .session
            .get_attributes(public, &[AttributeType::EcPoint])?;
        let identity = match &found[..] {
            [Attribute::EcPoint(point)] => identity_in(self.curve, point),
            _ => None,
        };
        identity.ok_or_else(|| WrongKey(format!("the key is not on the curve {:?}", self.curve)))
    }

    pub(super) fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        let key = self
            .private
            .map_or_else(|| self.find(ObjectClass::PRIVATE_KEY), Ok)?;
        self.private = Some(key);
        let pure = Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure));
        Ok(match self.curve {
            Curve::Ed25519 => self.session.sign(&pure, key, message)?,
            Curve::Secp256k1 => self.session.sign(&Mechanism::Ecdsa, key, message)?,
        })
    }

    /// Generates a key pair whose private half can sign and can never leave the token.
    pub(super) fn generate_if_missing(&self) -> Result<bool, SignError> {
        if !self.session.find_objects(&self.names)?.is_empty() {
            return Ok(false);
        }
        let edwards = |curve| self.generate(&Mechanism::EccEdwardsKeyPairGen, curve);
        match self.curve {
            Curve::Ed25519 => {
                edwards(ED25519).or_else(|first| edwards(OLD_ED25519).or(Err(first)))?
            }
            Curve::Secp256k1 => self.generate(&Mechanism::EccKeyPairGen, SECP256K1)?,
        }
        Ok(true)
    }

    fn generate(&self, mechanism: &Mechanism<'_>, curve: &[u8]) -> Result<(), SignError> {
        let public = [
            Attribute::Token(true),
            Attribute::Verify(true),
            Attribute::EcParams(curve.into()),
        ];
        let private = [
            Attribute::Token(true),
            Attribute::Private(true),
            Attribute::Sign(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
        ];
        self.session
            .generate_key_pair(mechanism, &self.named(&public), &self.named(&private))?;
        Ok(())
    }
}

/// Reads `CKA_EC_POINT`. Tokens give it raw, in an OCTET STRING or in a BIT STRING, which only the
/// length tells apart.
fn identity_in(curve: Curve, point: &[u8]) -> Option<Identity> {
    match (curve, point.len()) {
        (Curve::Ed25519, 32 | 34 | 35) => Some(Identity::Key(PublicKey {
            scheme: SignatureScheme::Ed25519,
            bytes: point[point.len() - 32..].into(),
        })),
        (Curve::Secp256k1, 65 | 67 | 68) => ecdsa::address_in(point).map(Identity::Address),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_read_in_all_three_encodings() {
        // This raw point begins like an OCTET STRING.
        let raw = [&[0x04, 0x1e][..], &[7; 30]].concat();
        for prefix in [&[][..], &[0x04, 0x20], &[0x03, 0x21, 0x00]] {
            let found = identity_in(Curve::Ed25519, &[prefix, &raw].concat());
            assert_eq!(found.unwrap().to_string(), hex::encode(&raw));
        }
        assert_eq!(identity_in(Curve::Ed25519, &[4; 67]), None);
        assert_eq!(identity_in(Curve::Secp256k1, &[4; 67]), None);
    }
}
