package proof

import (
	"bytes"
	"crypto/mldsa"

	"filippo.io/edwards25519"
	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	"github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"
	"github.com/hdevalence/ed25519consensus"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

var keyLengths = map[pb.SignatureScheme]int{
	pb.SignatureScheme_SIGNATURE_SCHEME_ED25519:           32,
	pb.SignatureScheme_SIGNATURE_SCHEME_ED25519_ML_DSA_87: 32 + mldsa.MLDSA87PublicKeySize,
}

func tagged(domain string, message []byte) []byte {
	return append([]byte("quorate."+domain+".v1\x00"), message...)
}

// isSoundKey requires the Ed25519 part to be the canonical encoding of a point of prime order.
func isSoundKey(scheme pb.SignatureScheme, key []byte) bool {
	if length, ok := keyLengths[scheme]; !ok || len(key) != length {
		return false
	}
	point, err := new(edwards25519.Point).SetBytes(key[:32])
	if err != nil || point.Equal(edwards25519.NewIdentityPoint()) == 1 {
		return false
	}
	// Multiplying by 8 and by its inverse removes any component of small order, and nothing else.
	eight, _ := edwards25519.NewScalar().SetCanonicalBytes([]byte{0: 8, 31: 0})
	point.ScalarMult(eight.Invert(eight), point.MultByCofactor(point))
	return bytes.Equal(point.Bytes(), key[:32])
}

// verifies follows ZIP-215. The key must be sound, so its length tells whether it is a hybrid.
func verifies(key, message, signature []byte) bool {
	if len(key) == 32 {
		return ed25519consensus.Verify(key, message, signature)
	}
	second, err := mldsa.NewPublicKey(mldsa.MLDSA87(), key[32:])
	return err == nil && len(signature) == 64+mldsa.MLDSA87SignatureSize &&
		ed25519consensus.Verify(key[:32], message, signature[:64]) &&
		mldsa.Verify(second, message, signature[64:], nil) == nil
}

// ed25519Key returns a plain Ed25519 key if it is sound and has signed, and otherwise nil.
func ed25519Key(key, message, signature []byte) []byte {
	if isSoundKey(pb.SignatureScheme_SIGNATURE_SCHEME_ED25519, key) && verifies(key, message, signature) {
		return key
	}
	return nil
}

// approvingKey returns the compressed key of the address if it has signed, and otherwise nil.
// It accepts only r || s || v with a low s, so that a signature has one form.
func approvingKey(address, message, signature []byte) []byte {
	if len(signature) != 65 || (signature[64] != 27 && signature[64] != 28) {
		return nil
	}
	var s secp256k1.ModNScalar
	if overflows := s.SetByteSlice(signature[32:64]); overflows || s.IsOverHalfOrder() {
		return nil
	}
	key, _, err := ecdsa.RecoverCompact(append([]byte{signature[64]}, signature[:64]...), ids.Keccak(message))
	if err != nil || !bytes.Equal(ids.Keccak(key.SerializeUncompressed()[1:])[12:], address) {
		return nil
	}
	return key.SerializeCompressed()
}
