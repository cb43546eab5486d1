package proof

import (
	"bytes"
	"encoding/base32"
	"math/big"
	"slices"
	"strings"
)

const (
	base58Digits = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
	bech32Digits = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"

	// These are the checksum constants of BIP 173 and BIP 350.
	bech32Constant, bech32mConstant = 1, 0x2bc830a3
)

var bech32Data = base32.NewEncoding(bech32Digits).WithPadding(base32.NoPadding)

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
