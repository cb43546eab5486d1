package proof

import (
	"bytes"
	"encoding/base32"
	"math/big"
	"regexp"
	"slices"
	"strings"
)

const (
	base58Digits = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
	bech32Digits = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"

	// These are the checksum constants of BIP 173 and BIP 350.
	bech32Constant, bech32mConstant = 1, 0x2bc830a3
)

var (
	bech32Data = base32.NewEncoding(bech32Digits).WithPadding(base32.NoPadding)

	base58KeyForm = regexp.MustCompile(`^[` + base58Digits + `]{32,44}$`)
	// The last digit of 32 bytes has four bits of padding, which are zero only in q and s.
	bech32AccountForm = regexp.MustCompile(`1([` + bech32Digits + `]{32}|[` + bech32Digits + `]{51}[qs]).{6}$`)
)

// isBase58Key reports whether the text is 32 bytes in Base58.
func isBase58Key(text string) bool {
	if !base58KeyForm.MatchString(text) {
		return false
	}
	number := new(big.Int)
	for _, digit := range text {
		number.Mul(number, big.NewInt(58)).Add(number, big.NewInt(int64(strings.IndexRune(base58Digits, digit))))
	}
	return len(text)-len(strings.TrimLeft(text, "1"))+len(number.Bytes()) == 32
}

// isBech32Account reports whether the text is 20 or 32 bytes in Bech32, in lower case and with this prefix.
func isBech32Account(prefix, text string) bool {
	parts := bech32AccountForm.FindStringSubmatch(text)
	return parts != nil && text == bech32(prefix, parts[1], bech32Constant)
}

func base58(data []byte) string {
	var text []byte
	for rest, digit := new(big.Int).SetBytes(data), new(big.Int); rest.Sign() > 0; {
		rest.DivMod(rest, big.NewInt(58), digit)
		text = append(text, base58Digits[digit.Int64()])
	}
	slices.Reverse(text)
	return strings.Repeat("1", len(data)-len(bytes.TrimLeft(data, "\x00"))) + string(text)
}

// bech32 adds the prefix and the checksum to data that is written in bech32Digits.
func bech32(prefix, data string, constant int) string {
	groups := make([]int, 2*len(prefix)+1)
	for i, letter := range prefix {
		groups[i], groups[len(prefix)+1+i] = int(letter>>5), int(letter&31)
	}
	for _, digit := range data {
		groups = append(groups, strings.IndexRune(bech32Digits, digit))
	}
	residue := 1
	for _, group := range append(groups, 0, 0, 0, 0, 0, 0) {
		top := residue >> 25
		residue = (residue&0x1ffffff)<<5 ^ group
		for bit, term := range []int{0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3} {
			residue ^= term * (top >> bit & 1)
		}
	}
	for shift := 25; shift >= 0; shift -= 5 {
		data += string(bech32Digits[(residue^constant)>>shift&31])
	}
	return prefix + "1" + data
}
