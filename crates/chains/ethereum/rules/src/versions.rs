//! The published versions of Safe that a cluster can adopt, with the addresses and code hashes from
//! github.com/safe-global/safe-deployments. Version 1.3.0 is published at two addresses.

use crate::contracts::{Contract, FALLBACK, SAFE, SAFE_L2, bytes};
use crate::{ChainAddress, Word};

const fn at(name: &'static str, address: &str, code_hash: &str) -> Contract {
    Contract {
        name,
        address: ChainAddress(bytes(address)),
        code_hash: bytes(code_hash),
    }
}

const SAFE_130: &str = "bba688fbdb21ad2bb58bc320638b43d94e7d100f6f3ebaab0a4e4de6304b1c2e";
const SAFE_L2_130: &str = "21842597390c4c6e3c1239e434a682b054bd9548eee5e9b1d6a4482731023c0f";
const FALLBACK_130: &str = "03e69f7ce809e81687c69b19a7d7cca45b6d551ffdec73d9bb87178476de1abf";
const SAFE_150: &str = "dda019cbd7c867a533a2a86e5c53434fdc50b13122b5a5ddb4a8df61b31c20f2";
const SAFE_L2_150: &str = "180193227186ccb85316c94db1f0d156ed932b14712cfaac78901899178572dc";
const FALLBACK_150: &str = "3c6a85bcf7b563daa624b884b4e9a1b9fa5371edde7be945d998071a48f28bbc";

/// The contracts to which a Safe may delegate, each with its version. The first two are the only
/// ones that a Safe which Quorate has created may use.
#[rustfmt::skip]
pub const SINGLETONS: [(Contract, &str); 8] = [
    (SAFE, "1.4.1"),
    (SAFE_L2, "1.4.1"),
    (at("Safe", "d9Db270c1B5E3Bd161E8c8503c55cEABeE709552", SAFE_130), "1.3.0"),
    (at("Safe", "69f4D1788e39c87893C980c06EdF4b7f686e2938", SAFE_130), "1.3.0"),
    (at("SafeL2", "3E5c63644E683549055b9Be8653de26E0B4CD36E", SAFE_L2_130), "1.3.0"),
    (at("SafeL2", "fb1bffC9d739B8D520DaF37dF666da4C687191EA", SAFE_L2_130), "1.3.0"),
    (at("Safe", "Ff51A5898e281Db6DfC7855790607438dF2ca44b", SAFE_150), "1.5.0"),
    (at("SafeL2", "Edd160fEBBD92E350D4D398fb636302fccd67C7e", SAFE_L2_150), "1.5.0"),
];

/// The fallback handlers that a Safe may keep. The extensible handler of version 1.5.0 is not among
/// them, because the former owners can have let other contracts sign through it.
#[rustfmt::skip]
pub const HANDLERS: [Contract; 4] = [
    FALLBACK,
    at(FALLBACK.name, "f48f2B2d2a534e402487b3ee7C18c33Aec0Fe5e4", FALLBACK_130),
    at(FALLBACK.name, "017062a1dE2FE6b99BE3d9d37841FeD19F573804", FALLBACK_130),
    at(FALLBACK.name, "3EfCBb83A4A7AfcB4F68D501E2c2203a38be77f4", FALLBACK_150),
];

/// The Keccak-256 of the code that the factories of 1.3.0, 1.4.1 and 1.5.0 give to a Safe.
pub const PROXIES: [Word; 3] = [
    bytes("b89c1b3bdf2cf8827818646bce9a8f6e372885f8c55e5c07acbd307cb133b000"),
    bytes("d7d408ebcd99b2b70be43e20253d6d92a8ea8fab29bd3be7f55b10032331fb4c"),
    bytes("4e381985ca68b3e5d27b4425fa581c19cf33146d3f887a3cfca96f55528ea46f"),
];
