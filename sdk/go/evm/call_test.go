package evm_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/quorate/quorate/sdk/go/evm"
	"github.com/quorate/quorate/sdk/go/internal/vectors"
)

type vector struct {
	Case, To, Amount, Again, Function, Expected string
	Args                                        []any
}

func TestVectors(t *testing.T) {
	for _, v := range vectors.Read[vector](t, "calls.json") {
		value, err := build(v)
		got := hex.EncodeToString(value)
		if errors.Is(err, evm.ErrInvalid) {
			got = "REFUSED"
		}
		require.Equal(t, v.Expected, got, "%s: %v", v.Case, err)
	}
}

func TestTokenPayment(t *testing.T) {
	payee, token := strings.Repeat("11", 20), strings.Repeat("22", 20)
	call, err := evm.TokenPayment("0x"+token, "0x"+payee, big.NewInt(7))
	require.NoError(t, err)
	value, err := call.Value()
	require.NoError(t, err)
	require.Equal(t, fmt.Sprintf("0a14%s1a44a9059cbb%064s%064d", token, payee, 7), hex.EncodeToString(value))
}

func build(v vector) (value []byte, err error) {
	call := evm.Call{To: v.To, Again: v.Again}
	if call.Wei, err = evm.ParseAmount(v.Amount); err != nil {
		return nil, err
	}
	if v.Function != "" {
		if call.Data, err = evm.EncodeFunction(v.Function, untag(v.Args)...); err != nil {
			return nil, err
		}
	}
	return call.Value()
}

func untag(args []any) []any {
	for i, arg := range args {
		switch arg := arg.(type) {
		case []any:
			untag(arg)
		case map[string]any:
			if digits, ok := arg["int"].(string); ok {
				args[i], _ = new(big.Int).SetString(digits, 10)
			} else {
				args[i], _ = hex.DecodeString(arg["bytes"].(string))
			}
		}
	}
	return args
}
