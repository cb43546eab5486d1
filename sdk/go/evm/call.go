// Package evm builds the values for payments and calls on Ethereum, byte for byte as the command
// line does. Every address that is given as text needs its EIP-55 checksum.
//
// This is the only package of the module that links go-ethereum, whose licence is the LGPL.
package evm

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"

	"github.com/ethereum/go-ethereum/common"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// ErrInvalid is wrapped by every error of this package.
var ErrInvalid = errors.New("evm: invalid input")

// Call is a payment or a contract call.
type Call struct {
	// To is the address of the payee or the contract.
	To string
	// Wei is the amount of ether. Nil means none.
	Wei *big.Int
	// Data is the call data from [EncodeFunction]. It is empty for a plain payment.
	Data []byte
	// Again repeats a failed payment safely. It is the transaction id of the first attempt, and the
	// chain executes at most one of the two.
	Again string
}

// TokenPayment returns the transfer of an ERC-20 token, counted in its smallest unit.
func TokenPayment(token, to string, units *big.Int) (Call, error) {
	data, err := EncodeFunction("transfer(address,uint256)", to, units)
	if err != nil {
		return Call{}, err
	}
	return Call{To: token, Data: data}, nil
}

// Value returns the bytes to vote for or to request.
func (c Call) Value() ([]byte, error) {
	to, err := parseAddress(c.To)
	wei := cmp.Or(c.Wei, new(big.Int))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	case to == common.Address{}:
		return nil, fmt.Errorf("%w: the zero address cannot be paid or called", ErrInvalid)
	case wei.Sign() < 0 || wei.BitLen() > 128:
		return nil, fmt.Errorf("%w: the amount must be 0 to 2^128 - 1 wei, not %v", ErrInvalid, wei)
	case c.Again != "" && (!ids.IsTxID(c.Again) || ids.IsRules(c.Again)):
		return nil, fmt.Errorf("%w: %q is not the id of a payment", ErrInvalid, c.Again)
	}
	call := &pb.EvmCall{To: to[:], Amount: wei.Bytes(), Data: c.Data, Again: c.Again}
	if size := proto.Size(call); size > 1024 {
		return nil, fmt.Errorf("%w: the call has %d bytes, but a value can have only 1,024", ErrInvalid, size)
	}
	return proto.Marshal(call)
}

var (
	amountForm = regexp.MustCompile(`^(\d+)(?:\.(\d+))?\s*(ether|eth|gwei|wei)$`)
	decimals   = map[string]int{"ether": 18, "eth": 18, "gwei": 9, "wei": 0}
)

// ParseAmount converts an amount such as "0.1ether" or "25 gwei" to wei. It never rounds.
func ParseAmount(text string) (*big.Int, error) {
	parts := amountForm.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if parts == nil {
		return nil, fmt.Errorf("%w: the amount %q is not a number with a unit, such as 0.1ether", ErrInvalid, text)
	}
	fraction := strings.TrimRight(parts[2], "0")
	zeros := decimals[parts[3]] - len(fraction)
	if zeros < 0 {
		return nil, fmt.Errorf("%w: the amount %q contains a fraction of a wei", ErrInvalid, text)
	}
	wei, _ := new(big.Int).SetString(parts[1]+fraction+strings.Repeat("0", zeros), 10) // These are digits.
	return wei, nil
}

func parseAddress(text string) (common.Address, error) {
	address := common.HexToAddress(text)
	if address.Hex() != text {
		return common.Address{}, fmt.Errorf("%q is not an address with a valid checksum", text)
	}
	return address, nil
}
