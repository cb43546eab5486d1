package proof

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"lukechampine.com/blake3"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

const (
	solanaCreator = "fe4499a7c23fbdd362793575040d486365f2b7d755915573c184a83e09d4528c"
	tokenProgram  = "06ddf6e1d765a193d9cbe146ceeb79ac1cb485ed5f5b37913a8cf5857eff00a9"
	wrappedSOL    = "So11111111111111111111111111111111111111112"
)

// SolanaTransfer is what a value pays on Solana. The texts are in Base58.
type SolanaTransfer struct {
	// Network is the network's genesis hash.
	Network string
	Payee   string
	// Amount is in lamports or in the token's smallest unit.
	Amount uint64
	// Mint is empty for SOL.
	Mint string
}

// ReadSolanaTransfer reads a value such as that of a [Decision]. It fails unless the value can be paid.
func ReadSolanaTransfer(value *pb.Choice) (SolanaTransfer, error) {
	var payment pb.SolanaPayment
	undecodable := decode(value.GetData(), &payment)
	if err := cmp.Or(
		undecodable,
		check(isBase58Key(payment.ChainId), "the network is not a genesis hash"),
		check(len(payment.Payee) == 32, "the payee must have 32 bytes"),
		check(len(payment.Mint) == 0 || (len(payment.Mint) == 32 && base58(payment.Mint) != wrappedSOL), "the mint is not valid"),
		check(payment.Amount > 0, "the amount is zero"),
	); err != nil {
		return SolanaTransfer{}, fmt.Errorf("the value is not a payment on Solana: %w", err)
	}
	return SolanaTransfer{payment.ChainId, base58(payment.Payee), payment.Amount, base58(payment.Mint)}, nil
}

var solana = multisigChain{
	encoding:    pb.PayloadEncoding_PAYLOAD_ENCODING_SOLANA_PAYMENT,
	mostMembers: 11,
	derive:      deriveSolana,
	follow:      followListed,
	checkPayment: func(chain *pb.ChainTarget, value *pb.Choice) error {
		transfer, err := ReadSolanaTransfer(value)
		return cmp.Or(err, check(transfer.Network == chain.ChainId, "the payment is for another network"))
	},
}

func deriveSolana(r *rules) (string, error) {
	chain, assets := r.Chain, r.Chain.HandoverAssets
	isInvalid := func(asset string) bool { return asset != "SOL" && (!isBase58Key(asset) || asset == wrappedSOL) }
	names := []byte(chain.ChainId + "\x00" + r.ClusterName + "\x00" + chain.Start + "\x00")
	seed := blake3.Sum256(tagged("solana.account", slices.Concat(names, []byte{byte(r.Threshold)}, slices.Concat(r.chainKeys...))))
	address := sha256.Sum256(slices.Concat(unhex(solanaCreator), hex.AppendEncode(nil, seed[:16]), unhex(tokenProgram)))
	return base58(address[:]), cmp.Or(
		check(isBase58Key(chain.ChainId), "chain_id is not a genesis hash"),
		within("the number of assets", len(assets), 0, 13),
		check(len(assets) == 0 || slices.Contains(assets, "SOL"), "a handover must move SOL"),
		check(!slices.ContainsFunc(assets, isInvalid), "a mint is not valid"),
	)
}
