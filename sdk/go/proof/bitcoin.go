package proof

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

const (
	dustSatoshis    = 546
	maxSatoshis     = 21_000_000 * 100_000_000
	opCheckMultisig = 0xae
)

var (
	segwitPrefixes = map[string]string{"bitcoin": "bc", "testnet4": "tb", "signet": "tb", "regtest": "bcrt"}

	coinForm   = regexp.MustCompile(`^[0-9a-f]{64}:[0-9]+$`)
	p2pkhForm  = regexp.MustCompile(`^76a914.{40}88ac$`)
	p2shForm   = regexp.MustCompile(`^a914.{40}87$`)
	segwitForm = regexp.MustCompile(`^(0014.{40}|0020.{64})$`)
	p2trForm   = regexp.MustCompile(`^5120.{64}$`)
)

// BitcoinTransfer is what a value pays on Bitcoin.
type BitcoinTransfer struct {
	Network string
	// Payee is an address, which is in lower case if it is a SegWit one.
	Payee    string
	Satoshis uint64
}

// ReadBitcoinTransfer reads a value such as that of a [Decision]. It fails unless the value can be paid.
func ReadBitcoinTransfer(value *pb.Choice) (BitcoinTransfer, error) {
	var payment pb.BitcoinPayment
	undecodable := decode(value.GetData(), &payment)
	payee, err := bitcoinAddress(payment.Script, payment.Network)
	if err := cmp.Or(undecodable, within("the amount in satoshis", payment.Satoshis, dustSatoshis, maxSatoshis), err); err != nil {
		return BitcoinTransfer{}, fmt.Errorf("the value is not a payment of bitcoin: %w", err)
	}
	return BitcoinTransfer{payment.Network, payee, payment.Satoshis}, nil
}

var bitcoin = multisigChain{
	encoding:    pb.PayloadEncoding_PAYLOAD_ENCODING_BITCOIN_PAYMENT,
	mostMembers: 20,
	derive: func(r *rules) (string, error) {
		return bitcoinAddress(multisigOutput(int(r.Threshold), r.chainKeys), r.Chain.ChainId)
	},
	follow:       followRoot,
	checkPayment: checkBitcoinPayment,
}

func followRoot(chain, old *pb.ChainTarget) (bool, error) {
	root := chain.Start
	// Without a root there is nothing to hand over, and a new root replaces the handover.
	return chain.Account != old.Account && root != "" && root == old.Start, cmp.Or(
		within("confirmations", chain.Confirmations, 1, 100),
		check(root == "" || (coinForm.MatchString(root) && isDecimal(root[65:], 32)), "the root is not a valid coin"),
	)
}

func checkBitcoinPayment(chain *pb.ChainTarget, value *pb.Choice) error {
	transfer, err := ReadBitcoinTransfer(value)
	return cmp.Or(
		err,
		check(transfer.Network == chain.ChainId, "the payment is for another network"),
		check(chain.Start != "", "the account has no root coin"),
	)
}

// multisigOutput returns the output script of wsh(sortedmulti(t, keys)).
func multisigOutput(threshold int, keys [][]byte) []byte {
	script := pushNumber(threshold)
	for _, key := range slices.SortedFunc(slices.Values(keys), bytes.Compare) {
		script = append(append(script, byte(len(key))), key...)
	}
	hash := sha256.Sum256(slices.Concat(script, pushNumber(len(keys)), []byte{opCheckMultisig}))
	return append([]byte{0, 32}, hash[:]...)
}

// pushNumber is needed because only the numbers up to 16 have opcodes of their own.
func pushNumber(n int) []byte {
	if n <= 16 {
		return []byte{0x50 + byte(n)}
	}
	return []byte{1, byte(n)}
}

func bitcoinAddress(script []byte, network string) (string, error) {
	var p2pkh, p2sh byte = 0x6f, 0xc4
	if network == "bitcoin" {
		p2pkh, p2sh = 0x00, 0x05
	}
	// The digits q and p are the witness versions 0 and 1.
	switch prefix, digits := segwitPrefixes[network], hex.EncodeToString(script); {
	case prefix == "":
		return "", errors.New("the network is unknown")
	case p2pkhForm.MatchString(digits):
		return base58Check(p2pkh, script[3:23]), nil
	case p2shForm.MatchString(digits):
		return base58Check(p2sh, script[2:22]), nil
	case segwitForm.MatchString(digits):
		return bech32(prefix, "q"+bech32Data.EncodeToString(script[2:]), bech32Constant), nil
	case p2trForm.MatchString(digits):
		return bech32(prefix, "p"+bech32Data.EncodeToString(script[2:]), bech32mConstant), nil
	}
	return "", errors.New("the script is not P2PKH, P2SH, P2WPKH, P2WSH or P2TR")
}

func base58Check(version byte, hash []byte) string {
	data := append([]byte{version}, hash...)
	once := sha256.Sum256(data)
	twice := sha256.Sum256(once[:])
	return base58(append(data, twice[:4]...))
}
