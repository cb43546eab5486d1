// Package proof verifies decision certificates, abort proofs and evidence from the cluster id
// alone, without a connection to any node. It follows crates/core/protocol/src/proof.rs of the node.
package proof

import (
	"bytes"
	"cmp"
	"fmt"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// Reason is the step at which verification failed. Match it with [errors.Is].
type Reason string

func (r Reason) Error() string { return string(r) }

// Every error about a proof wraps one of these reasons.
const (
	ErrMalformed    Reason = "MALFORMED"
	ErrWrongCluster Reason = "WRONG_CLUSTER"
	ErrBadRules     Reason = "BAD_RULES"
	ErrOldEpoch     Reason = "OLD_EPOCH"
	ErrNotProven    Reason = "NOT_PROVEN"
)

// Verifier verifies the proofs of one cluster. It is safe for concurrent use. Reuse it, because it
// remembers the rules that it has verified.
type Verifier struct {
	// MinEpoch refuses proofs under older rules. Raise it after keys were replaced, because t old
	// keys can still sign under the old rules. Do not change it during a verification.
	MinEpoch uint64

	clusterID []byte
	known     atomic.Pointer[[]*rules]
}

// NewVerifier pins a cluster id in hexadecimal. Take the id from your own configuration, and never
// from the sender of the proof.
func NewVerifier(clusterID string) (*Verifier, error) {
	id, err := ids.ParseClusterID(clusterID)
	if err != nil {
		return nil, fmt.Errorf("proof: %w", err)
	}
	return &Verifier{clusterID: id}, nil
}

// VerifyCertificate returns the decision on this transaction. Any other proof is an error.
// A later try of a request counts too, and the decision then has that try's id.
func (v *Verifier) VerifyCertificate(proof []byte, txID string) (Decision, error) {
	fact, err := v.Verify(proof)
	if err != nil {
		return Decision{}, err
	}
	if decision, ok := fact.(Decision); ok && ids.IsBallotOf(decision.TxID, txID) {
		return decision, nil
	}
	return Decision{}, fmt.Errorf("%w: the proof is not a certificate for %s", ErrNotProven, txID)
}

// Verify returns what a proof of any kind proves.
func (v *Verifier) Verify(proof []byte) (Fact, error) {
	var p pb.Proof
	if err := cmp.Or(decode(proof, &p), check(len(proof) > 0, "the proof is empty")); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	r, err := v.lastRules(cmp.Or(
		p.GetCertificate().GetRules(), p.GetAbort().GetRules(), p.GetEvidence().GetRules(), p.GetAccusation().GetRules(),
	).GetLinks())
	if err != nil {
		return nil, err
	}
	if r.Epoch < v.MinEpoch {
		return nil, fmt.Errorf("%w: the proof is from epoch %d, but MinEpoch is %d", ErrOldEpoch, r.Epoch, v.MinEpoch)
	}
	var fact Fact
	switch kind := p.Kind.(type) {
	case *pb.Proof_Certificate:
		fact, err = verifyDecision(kind.Certificate.Proof, r)
	case *pb.Proof_Abort:
		fact, err = verifyAbort(kind.Abort, r)
	case *pb.Proof_Evidence:
		fact, err = verifyEvidence(kind.Evidence.Misbehaviour, r)
	case *pb.Proof_Accusation:
		fact, err = verifyAccusation(kind.Accusation, r)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotProven, err)
	}
	return fact, nil
}

func (v *Verifier) lastRules(links []*pb.RulesLink) (*rules, error) {
	if len(links) == 0 {
		return nil, fmt.Errorf("%w: the proof contains no rules", ErrNotProven)
	}
	if found := digestOf(links[0].Document); !bytes.Equal(found, v.clusterID) {
		return nil, fmt.Errorf("%w: the proof is from %x", ErrWrongCluster, found)
	}
	var chain []*rules
	if known := v.known.Load(); known != nil {
		chain = *known
	}
	var last *rules
	for i, link := range links {
		if i == len(chain) || !proto.Equal(chain[i].link, link) {
			next, err := verifyLink(link, last)
			if err != nil {
				return nil, fmt.Errorf("%w: epoch %d: %w", ErrBadRules, i+1, err)
			}
			chain = append(chain[:i:i], next) // This copies, because other goroutines read the old chain.
		}
		last = chain[i]
	}
	v.known.Store(&chain)
	return last, nil
}
