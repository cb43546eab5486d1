package proof_test

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/quorate/quorate/sdk/go/internal/vectors"
	"github.com/quorate/quorate/sdk/go/proof"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

type vector struct {
	Case, Expected string
	Proof          []byte
	ClusterID      string `json:"cluster_id"`
	MinEpoch       uint64 `json:"min_epoch"`
}

func TestVectors(t *testing.T) {
	// Sharing the verifiers also tests that remembered rules never change a verdict.
	verifiers := map[string]*proof.Verifier{}
	for _, v := range vectors.Read[vector](t, "proofs.json") {
		verifier := verifiers[v.ClusterID]
		if verifier == nil {
			var err error
			verifier, err = proof.NewVerifier(v.ClusterID)
			require.NoError(t, err)
			verifiers[v.ClusterID] = verifier
		}
		verifier.MinEpoch = v.MinEpoch
		fact, err := verifier.Verify(v.Proof)
		require.Equal(t, v.Expected, verdict(fact, err), "%s: %v", v.Case, err)
		if err == nil {
			decision, _ := fact.(proof.Decision)
			_, err := verifier.VerifyCertificate(v.Proof, "inv-1")
			require.Equal(t, decision.TxID == "inv-1", err == nil, v.Case)
			if v.Case == "a batch of two calls" {
				require.Len(t, decision.Calls, 2*85+68)
			}
		}
	}
}

func TestBitcoinValues(t *testing.T) {
	testValues(t, "bitcoin_values.json", func(value *pb.Choice) (string, error) {
		it, err := proof.ReadBitcoinTransfer(value)
		return fmt.Sprintf("%s %s %d", it.Network, it.Payee, it.Satoshis), err
	})
}

func TestSolanaValues(t *testing.T) {
	testValues(t, "solana_values.json", func(value *pb.Choice) (string, error) {
		it, err := proof.ReadSolanaTransfer(value)
		return fmt.Sprintf("%s %s %d %s", it.Network, it.Payee, it.Amount, cmp.Or(it.Mint, "SOL")), err
	})
}

func testValues(t *testing.T, file string, describe func(*pb.Choice) (string, error)) {
	for _, v := range vectors.Read[struct{ Case, Expected, Value string }](t, file) {
		data, err := hex.DecodeString(v.Value)
		require.NoError(t, err)
		got, err := describe(&pb.Choice{Kind: &pb.Choice_Data{Data: data}})
		if err != nil {
			got = "REFUSED"
		}
		require.Equal(t, v.Expected, got, v.Case)
	}
}

func verdict(fact proof.Fact, err error) string {
	switch f := fact.(type) {
	case proof.Decision:
		value := fmt.Sprint(f.Value.GetNumber())
		if data := f.Value.GetData(); data != nil {
			value = fmt.Sprintf("%#x", data)
		}
		return fmt.Sprintf("decided %d %s %s %d %s", f.Epoch, f.TxID, value, f.Reservation.GetNonce(), strings.Join(f.Voters, ","))
	case proof.Abort:
		return fmt.Sprintf("aborted %d %s %s", f.Epoch, f.TxID, strings.Join(slices.Sorted(maps.Keys(f.Reasons)), ","))
	case proof.Misbehaviour:
		return fmt.Sprintf("lied %d %s %s %d", f.Epoch, f.TxID, f.NodeID, f.Violation)
	case proof.Accusation:
		return fmt.Sprintf("accused %d %s %s", f.Epoch, f.NodeID, strings.Join(f.Accusers, ","))
	}
	var reason proof.Reason
	errors.As(err, &reason)
	return string(reason)
}
