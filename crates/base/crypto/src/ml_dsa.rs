//! Signs and verifies with ML-DSA-87 (FIPS 204) and an empty context. This is the second half of a
//! hybrid key.

use aws_lc_rs::signature::{
    KeyPair as _, ML_DSA_87, ML_DSA_87_SIGNING, PqdsaKeyPair, UnparsedPublicKey,
};
use rustls_pki_types::PrivatePkcs8KeyDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

pub(crate) const KEY_LEN: usize = 2_592;
pub(crate) const SIGNATURE_LEN: usize = 4_627;

pub(crate) struct Key(PqdsaKeyPair);

impl Key {
    pub(crate) fn from_seed(seed: &[u8; 32]) -> Option<Self> {
        PqdsaKeyPair::from_seed(&ML_DSA_87_SIGNING, seed)
            .ok()
            .map(Self)
    }

    pub(crate) fn from_pem(text: &str) -> Option<Self> {
        let der = Zeroizing::new(PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes()).ok()?);
        PqdsaKeyPair::from_pkcs8(&ML_DSA_87_SIGNING, der.secret_pkcs8_der())
            .ok()
            .map(Self)
    }

    pub(crate) fn pem(&self) -> Option<Zeroizing<String>> {
        use ed25519_dalek::pkcs8::spki::der::pem::{LineEnding, encode_string};
        encode_string(
            "PRIVATE KEY",
            LineEnding::LF,
            self.0.to_pkcs8v1().ok()?.as_ref(),
        )
        .ok()
        .map(Zeroizing::new)
    }

    pub(crate) fn public_key(&self) -> &[u8] {
        self.0.public_key().as_ref()
    }

    /// Randomised: two signatures of one message differ.
    #[expect(
        clippy::expect_used,
        reason = "it fails only without memory, and peers accuse who sends a wrong signature"
    )]
    pub(crate) fn sign(&self, message: &[u8]) -> [u8; SIGNATURE_LEN] {
        let mut signature = [0; SIGNATURE_LEN];
        self.0.sign(message, &mut signature).expect("ML-DSA signs");
        signature
    }
}

pub(crate) fn verify(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ML_DSA_87, key)
        .verify(message, signature)
        .is_ok()
}
