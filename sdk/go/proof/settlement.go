package proof

import (
	"cmp"
	"errors"

	"google.golang.org/protobuf/proto"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// A chainKind is everything in which the proofs of two kinds of chain differ.
type chainKind struct {
	// read validates the chain target of rules whose members are verified, and how it differs from
	// the previous one. The previous rules are of the same kind, or nil for a genesis.
	read func(r, previous *rules) (settlement, error)
	// chainKey returns a member's chain key if it has signed. It is nil on a chain without such keys.
	chainKey func(address, message, signature []byte) []byte
	// These say which of the fields start, first_block, handover_assets, cosmos and adopted the chain can have.
	hasStart, hasFirstBlock, hasHandoverAssets, hasCosmos, hasAdopted bool
}

var chainKinds = map[pb.ChainKind]chainKind{
	pb.ChainKind_CHAIN_KIND_NONE:     {read: readLedger},
	pb.ChainKind_CHAIN_KIND_LEDGER:   {read: readLedger},
	pb.ChainKind_CHAIN_KIND_ETHEREUM: {read: readSafe, chainKey: approvingKey, hasAdopted: true},
	pb.ChainKind_CHAIN_KIND_BITCOIN:  {read: bitcoin.read, chainKey: approvingKey, hasStart: true, hasFirstBlock: true},
	pb.ChainKind_CHAIN_KIND_COSMOS:   {read: cosmos.read, chainKey: approvingKey, hasStart: true, hasHandoverAssets: true, hasCosmos: true},
	pb.ChainKind_CHAIN_KIND_SOLANA:   {read: solana.read, chainKey: ed25519Key, hasStart: true, hasHandoverAssets: true},
}

// A settlement says how the decided values of one epoch take effect.
type settlement interface {
	// checkValue requires a value that the chain can use.
	checkValue(value *pb.Choice) error
	// payload checks the calls that came with a decided value, and returns the bytes that are reserved.
	payload(txID string, value *pb.Choice, calls []byte) ([]byte, error)
	// approval returns the message that a chain key signs together with a decision, or nil.
	approval(reservation *pb.Reservation) []byte
	// allowsChange checks the payload of a change of rules, as far as the new document's digest
	// allows. The reservation can be nil.
	allowsChange(digest []byte, reservation *pb.Reservation) bool
	// handover returns the payload that gave the account to this epoch's members, or nil.
	handover() []byte
}

func kindOf(chain *pb.ChainTarget) (chainKind, error) {
	kind, ok := chainKinds[chain.GetKind()]
	if !ok {
		return kind, errors.New("the kind of chain is unknown")
	}
	return kind, cmp.Or(
		check(chain.Kind == pb.ChainKind_CHAIN_KIND_LEDGER || len(chain.LedgerAssets) == 0, "only the ledger has assets"),
		check(kind.hasStart || chain.Start == "", "this chain does not use start"),
		check(kind.hasFirstBlock || chain.FirstBlock == 0, "this chain does not use first_block"),
		check(kind.hasHandoverAssets || len(chain.HandoverAssets) == 0, "this chain does not use handover_assets"),
		check(kind.hasCosmos || chain.Cosmos == nil, "this chain does not use cosmos"),
		check(kind.hasAdopted || !chain.Adopted, "this chain does not use adopted"),
	)
}

func checkNoCalls(calls []byte) error {
	return check(len(calls) == 0, "the value comes with calls, but is not a batch")
}

func (r *rules) encodePayload(txID, destination string, value *pb.Choice) ([]byte, error) {
	return proto.Marshal(&pb.Payload{ClusterId: r.clusterID, TxId: txID, Destination: destination, Value: value})
}
