package evm

import (
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"regexp"
	"strings"

	"github.com/ethereum/go-ethereum/accounts/abi"

	"github.com/quorate/quorate/sdk/go/internal/ids"
)

var (
	signatureForm = regexp.MustCompile(`^[A-Za-z_$][\w$]*\((\S*)\)$`)
	tupleForm     = regexp.MustCompile(`^\((.+)\)((?:\[\d*\])*)$`)
	simpleForm    = regexp.MustCompile(`^(address|bool|string|bytes|(bytes|u?int)[1-9]\d*)(\[\d*\])*$`)
)

// EncodeFunction ABI-encodes call data. The signature must be canonical, as
// "transfer(address,uint256)" is.
//
// Give a number as any integer type or as a *big.Int, an address as a string or a common.Address,
// bytes as a []byte, and an array or a tuple as a slice.
func EncodeFunction(signature string, args ...any) ([]byte, error) {
	encoded, err := encode(signature, args)
	if err != nil {
		return nil, fmt.Errorf("%w: cannot encode %s: %w", ErrInvalid, signature, err)
	}
	return append(ids.Keccak([]byte(signature))[:4], encoded...), nil
}

func encode(signature string, args []any) ([]byte, error) {
	parts := signatureForm.FindStringSubmatch(signature)
	if parts == nil {
		return nil, errors.New("write it with types only, as in transfer(address,uint256)")
	}
	types, err := parseTypes(parts[1])
	if err != nil {
		return nil, err
	}
	if len(types) != len(args) {
		return nil, fmt.Errorf("it takes %d arguments, not %d", len(types), len(args))
	}
	parameters, values := make(abi.Arguments, len(args)), make([]any, len(args))
	for i, parsed := range types {
		kind, err := abi.NewType(parsed.Type, "", parsed.Components)
		if err != nil {
			return nil, err
		}
		value := reflect.New(kind.GetType()).Elem()
		if err := assign(value, &kind, args[i]); err != nil {
			return nil, fmt.Errorf("argument %d: %w", i+1, err)
		}
		parameters[i].Type, values[i] = kind, value.Interface()
	}
	return parameters.Pack(values...)
}

// parseTypes splits a list of types. abi.ParseSelector cannot read all arrays of tuples.
func parseTypes(list string) ([]abi.ArgumentMarshaling, error) {
	if list == "" {
		return nil, nil
	}
	var types []abi.ArgumentMarshaling
	start := 0
	for end, char := range list + "," {
		text := list[start:end]
		if char != ',' || (end < len(list) && strings.Count(text, "(") != strings.Count(text, ")")) {
			continue
		}
		parsed := abi.ArgumentMarshaling{Name: fmt.Sprint("field", len(types)), Type: text}
		if tuple := tupleForm.FindStringSubmatch(text); tuple != nil {
			components, err := parseTypes(tuple[1])
			if err != nil {
				return nil, err
			}
			parsed.Type, parsed.Components = "tuple"+tuple[2], components
		} else if !simpleForm.MatchString(text) {
			return nil, fmt.Errorf("%q is not a canonical type", text)
		}
		types, start = append(types, parsed), end+1
	}
	return types, nil
}

// assign converts an argument to the exact Go type that go-ethereum needs for it.
func assign(to reflect.Value, kind *abi.Type, arg any) error {
	from := reflect.ValueOf(arg)
	isList := from.Kind() == reflect.Slice || from.Kind() == reflect.Array
	switch {
	case kind.T == abi.IntTy || kind.T == abi.UintTy:
		return assignNumber(to, kind, arg)
	case kind.T == abi.AddressTy && from.Kind() == reflect.String:
		address, err := parseAddress(from.String())
		to.Set(reflect.ValueOf(address))
		return err
	case kind.T == abi.FixedBytesTy && isList && from.Len() == kind.Size && from.CanConvert(to.Type()):
		to.Set(from.Convert(to.Type()))
	case kind.T == abi.TupleTy && isList && from.Len() == len(kind.TupleElems):
		for i, component := range kind.TupleElems {
			if err := assign(to.Field(i), component, from.Index(i).Interface()); err != nil {
				return err
			}
		}
	case kind.T == abi.SliceTy && isList:
		to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
		fallthrough
	case kind.T == abi.ArrayTy && isList && from.Len() == kind.Size:
		for i := range from.Len() {
			if err := assign(to.Index(i), kind.Elem, from.Index(i).Interface()); err != nil {
				return err
			}
		}
	case reflect.TypeOf(arg) == to.Type():
		to.Set(from)
	default:
		return fmt.Errorf("%v is not a valid %v", arg, kind)
	}
	return nil
}

// assignNumber checks the range, because go-ethereum would encode a number that does not fit.
func assignNumber(to reflect.Value, kind *abi.Type, arg any) error {
	number, _ := arg.(*big.Int)
	if from := reflect.ValueOf(arg); from.CanInt() {
		number = big.NewInt(from.Int())
	} else if from.CanUint() {
		number = new(big.Int).SetUint64(from.Uint())
	}
	switch {
	case number == nil || kind.Size%8 != 0 || kind.Size > 256 || !fits(number, kind):
		return fmt.Errorf("%v is not a valid %v", arg, kind)
	case to.CanInt():
		to.SetInt(number.Int64())
	case to.CanUint():
		to.SetUint(number.Uint64())
	default:
		to.Set(reflect.ValueOf(number))
	}
	return nil
}

func fits(number *big.Int, kind *abi.Type) bool {
	if kind.T == abi.UintTy {
		return number.Sign() >= 0 && number.BitLen() <= kind.Size
	}
	if number.Sign() < 0 {
		number = new(big.Int).Not(number)
	}
	return number.BitLen() < kind.Size
}
