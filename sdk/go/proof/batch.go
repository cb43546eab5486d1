package proof

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

const (
	leastGas, mostGas = 100_000, 10_000_000
	// Every other payload has 0 after its marker, which begins a packed call.
	batchTag = 2
	// A packed call begins with a zero byte, the address, the wei and the data's length.
	callHead = 85
)

func checkBatch(batch *pb.EvmCall) error {
	return cmp.Or(
		check(len(batch.CallsHash) == 32, "the hash of a batch must have 32 bytes"),
		check(len(batch.To)+len(batch.Amount)+len(batch.Data) == 0, "a batch has the fields of a single call"),
		within("the gas of a batch", batch.Gas, leastGas, mostGas),
	)
}

// checkCalls requires the calls that the batch names, and that none of them calls a forbidden address.
func checkCalls(batch *pb.EvmCall, calls []byte, forbidden [][]byte) error {
	if err := cmp.Or(
		within("the size of the calls", len(calls), 1, 48<<10),
		check(bytes.Equal(ids.Keccak(calls), batch.CallsHash), "the calls do not have the hash in the value"),
	); err != nil {
		return err
	}
	count := 0
	for len(calls) > 0 {
		if count++; len(calls) < callHead {
			return fmt.Errorf("call %d is cut off", count)
		}
		head, rest := calls[:callHead], calls[callHead:]
		length := int(binary.BigEndian.Uint16(head[83:])) // Two bytes can hold every length that fits.
		if err := cmp.Or(
			check(bytes.Equal(head[53:], number(length)) && length <= len(rest), "it is cut off"),
			check(head[0] == 0, "it is not a plain call"),
			check(!contains(forbidden, head[1:21]), "its payee is forbidden"),
			check(bytes.Equal(head[21:37], make([]byte, 16)), "it sends 2^128 wei or more"),
		); err != nil {
			return fmt.Errorf("call %d: %w", count, err)
		}
		calls = rest[length:]
	}
	return within("the number of calls", count, 1, 256)
}

// reserveBatch returns the payload of a batch.
func reserveBatch(marker []byte, gas uint64, dataHash []byte) []byte {
	return slices.Concat(marker, binary.BigEndian.AppendUint64([]byte{batchTag}, gas), dataHash)
}

// reservedBatch reads a payload, and reports whether it has the form that reserveBatch gives.
func reservedBatch(payload []byte) (gas uint64, dataHash []byte, ok bool) {
	if len(payload) != markerLength+41 || payload[markerLength] != batchTag {
		return 0, nil, false
	}
	gas = binary.BigEndian.Uint64(payload[markerLength+1:])
	return gas, payload[markerLength+9:], leastGas <= gas && gas <= mostGas
}
