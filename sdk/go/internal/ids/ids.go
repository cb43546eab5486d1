// Package ids checks the forms of identifiers and addresses.
package ids

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/crypto/sha3"
)

var txID = regexp.MustCompile(`^[A-Za-z0-9._:-]{1,128}$`)

// IsTxID reports whether text is a valid transaction id.
func IsTxID(text string) bool { return txID.MatchString(text) }

// IsRules reports whether a transaction changes the rules.
func IsRules(txID string) bool { return strings.HasPrefix(txID, "rules:") }

const tryPrefix = "request-try:"

// IsLaterTry reports whether an id is that of the second or a further try of a request.
func IsLaterTry(txID string) bool { return strings.HasPrefix(txID, tryPrefix) }

// LaterTry returns the id of a request's try with a number from 2 on, and whether it can exist.
func LaterTry(txID string, number uint64) (string, bool) {
	ballotID := fmt.Sprintf("%s%d:%s", tryPrefix, number, txID)
	return ballotID, number >= 2 && len(ballotID) <= 128 && !IsLaterTry(txID)
}

// IsBallotOf reports whether a ballot has this id, or is a later try of the request with this id.
func IsBallotOf(ballotID, txID string) bool {
	digits, _, _ := strings.Cut(strings.TrimPrefix(ballotID, tryPrefix), ":")
	number, err := strconv.ParseUint(digits, 10, 32)
	canonical, ok := LaterTry(txID, number)
	return ballotID == txID || err == nil && ok && ballotID == canonical
}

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
