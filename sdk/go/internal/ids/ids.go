// Package ids checks the forms of identifiers and addresses.
package ids

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/crypto/sha3"
)

var txID = regexp.MustCompile(`^[A-Za-z0-9._:-]{1,128}$`)

// IsTxID reports whether text is a valid transaction id.
func IsTxID(text string) bool { return txID.MatchString(text) }

// IsRules reports whether a transaction changes the rules.
func IsRules(txID string) bool { return strings.HasPrefix(txID, "rules:") }

// ParseClusterID decodes 64 hexadecimal digits.
func ParseClusterID(text string) ([]byte, error) {
	id, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(id) != 32 {
		return nil, fmt.Errorf("the cluster id %q is not 64 hexadecimal digits", text)
	}
	return id, nil
}

// Checksummed returns the 40 digits of a 20-byte address in the letter case of EIP-55.
func Checksummed(address []byte) string {
	digits := hex.AppendEncode(nil, address)
	hash := hex.EncodeToString(Keccak(digits))
	for i, digit := range digits {
		if digit >= 'a' && hash[i] >= '8' {
			digits[i] -= 'a' - 'A'
		}
	}
	return string(digits)
}

// Keccak returns the Keccak-256 of the concatenated parts.
func Keccak(parts ...[]byte) []byte {
	hash := sha3.NewLegacyKeccak256()
	for _, part := range parts {
		hash.Write(part)
	}
	return hash.Sum(nil)
}
