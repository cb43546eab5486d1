package proof

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// A multisigChain is everything in which Bitcoin, Cosmos and Solana differ.
type multisigChain struct {
	encoding    pb.PayloadEncoding
	mostMembers int
	// derive validates the settings that only this chain has, and returns the account's address.
	derive func(r *rules) (string, error)
	// follow validates the starting point, and reports whether the epoch begins with a handover.
	// A genesis follows itself.
	follow func(chain, old *pb.ChainTarget) (bool, error)
	// checkPayment requires a value that the chain can pay.
	checkPayment func(chain *pb.ChainTarget, value *pb.Choice) error
}

// A multisig settles from an account that follows from the members of each epoch.
type multisig struct {
	multisigChain
	rules      *rules
	handedOver []byte
}

func (c multisigChain) read(r, previous *rules) (settlement, error) {
	chain, old, m := r.Chain, cmp.Or(previous, r).Chain, multisig{multisigChain: c, rules: r}
	account, underived := c.derive(r)
	isHandedOver, err := c.follow(chain, old)
	hasForeign := chain.FirstNonce != 0 || chain.CallGas != 0 || chain.Destination != "" || chain.Function != ""
	err = cmp.Or(
		within("the number of members", len(r.Members), 1, c.mostMembers),
		underived,
		err,
		check(chain.Encoding == c.encoding, "the encoding is not valid"),
		check(!hasForeign, "the chain has settings that it does not use"),
		check(chain.Account == account, "the account is not derived from the members"),
		check(chain.ChainId == old.ChainId && proto.Equal(chain.Cosmos, old.Cosmos), "the network has changed"),
	)
	if err == nil && isHandedOver {
		destination := strings.Join(append([]string{account}, chain.HandoverAssets...), " ")
		m.handedOver, err = r.encodePayload("", destination, &pb.Choice{Kind: &pb.Choice_Data{Data: r.digest}})
	}
	return m, err
}

// followListed is for Cosmos and Solana, where the document lists the assets that a handover moves.
func followListed(chain, old *pb.ChainTarget) (bool, error) {
	epoch, number, _ := strings.Cut(chain.Start, "/")
	assets, isSame := chain.HandoverAssets, chain.Account == old.Account
	return len(assets) > 0, cmp.Or(
		within("confirmations", chain.Confirmations, 1, 1),
		check(isDecimal(epoch, 64) && isDecimal(number, 64), "start must be EPOCH/NUMBER"),
		check(slices.Equal(assets, slices.Compact(slices.Sorted(slices.Values(assets)))), "the assets of a handover must ascend"),
		check(!isSame || len(assets) == 0, "a handover needs another account"),
		check(isSame || chain.Start != old.Start, "start must change with the account"),
	)
}

// isDecimal reports whether the text is a decimal number of so many bits, without leading zeros.
func isDecimal(text string, bits int) bool {
	number, err := strconv.ParseUint(text, 10, bits)
	return err == nil && text == strconv.FormatUint(number, 10)
}

func (m multisig) checkValue(value *pb.Choice) error { return m.checkPayment(m.rules.Chain, value) }

func (m multisig) payload(txID string, value *pb.Choice, calls []byte) ([]byte, error) {
	payload, err := m.rules.encodePayload(txID, "", value)
	return payload, cmp.Or(err, checkNoCalls(calls))
}

func (multisig) approval(*pb.Reservation) []byte { return nil }

func (multisig) allowsChange(digest []byte, reservation *pb.Reservation) bool {
	return reservation == nil || bytes.HasSuffix(reservation.Payload, digest)
}

func (m multisig) handover() []byte { return m.handedOver }
