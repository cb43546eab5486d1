package quorate

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// Proof waits for the certificate or abort proof of the deciding try, and does not verify it. It
// waits while a request is open, and fails with [ErrUnknownTransaction] if the request has ended
// without a ballot. The id of a later try gives the proof of that try.
func (c *Client) Proof(ctx context.Context, txID string) ([]byte, error) {
	if ids.IsLaterTry(txID) {
		return c.BallotProof(ctx, txID)
	}
	return c.awaitProof(ctx, txID, c.decidingProof)
}

// BallotProof waits for the proof of exactly one ballot. A request's own id names its first try.
func (c *Client) BallotProof(ctx context.Context, ballotID string) ([]byte, error) {
	return c.awaitProof(ctx, ballotID, c.ballotProof)
}

// Evidence returns one proof for each lie that was found in a ballot or in its later tries.
func (c *Client) Evidence(ctx context.Context, txID string) ([][]byte, error) {
	proofs := [][]byte{}
	ballotID, canExist := txID, true
	for number := uint64(1); canExist; number++ {
		answer, err := call(ctx, c, c.votes.GetCertificate, &pb.GetCertificateRequest{TxId: ballotID})
		if number > 1 && errors.Is(err, ErrUnknownTransaction) {
			break
		}
		if err != nil {
			return nil, err
		}
		for _, evidence := range answer.Evidence {
			proof, err := proto.Marshal(&pb.Proof{Kind: &pb.Proof_Evidence{Evidence: evidence}})
			if err != nil {
				return nil, err
			}
			proofs = append(proofs, proof)
		}
		ballotID, canExist = ids.LaterTry(txID, number+1)
	}
	return proofs, nil
}

func (c *Client) awaitProof(
	ctx context.Context, txID string, fetch func(context.Context, string) (*pb.Proof, error),
) ([]byte, error) {
	var proof *pb.Proof
	err := c.retry(ctx, func(ctx context.Context) (err error) {
		proof, err = fetch(ctx, txID)
		return err
	})
	if err != nil {
		return nil, err
	}
	return proto.Marshal(proof)
}

func (c *Client) ballotProof(ctx context.Context, ballotID string) (*pb.Proof, error) {
	answer, err := c.votes.GetCertificate(ctx, &pb.GetCertificateRequest{TxId: ballotID})
	if err == nil && answer.Proof == nil {
		return nil, &Error{Reason: ErrNoProof, Message: "the ballot has no proof yet", Retryable: true}
	}
	return answer.GetProof(), err
}

func (c *Client) decidingProof(ctx context.Context, txID string) (*pb.Proof, error) {
	answer, err := c.votes.Status(ctx, &pb.StatusRequest{TxId: txID})
	if err != nil {
		refusal := fromStatus(status.Convert(err))
		if refusal.Reason == ErrUnknownTransaction && refusal.Metadata["ended"] == "false" {
			return nil, undecided(txID)
		}
		return nil, refusal
	}
	switch outcome := answer.Outcome; {
	case outcome == nil:
		return c.lastProof(ctx, cmp.Or(answer.Ballot.GetContinuedAs(), answer.Ballot.GetTxId()))
	case !outcome.Ended && outcome.Status != "SUBMITTED":
		// A try that is not yet SUBMITTED could abort before its proof is fetched.
		return nil, undecided(txID)
	case outcome.BallotId == "":
		return nil, &Error{
			Reason:   ErrUnknownTransaction,
			Message:  fmt.Sprintf("%s has no proof, because its request is %s and had no ballot", txID, outcome.Status),
			Metadata: map[string]string{"status": outcome.Status, "ended": "true", "digest": hex.EncodeToString(outcome.Digest)},
		}
	default:
		return c.ballotProof(ctx, outcome.BallotId)
	}
}

// lastProof is for older nodes, which do not say whether an aborted ballot is the end of its payment.
func (c *Client) lastProof(ctx context.Context, ballotID string) (*pb.Proof, error) {
	proof, err := c.ballotProof(ctx, ballotID)
	if proof.GetAbort() == nil {
		return proof, err
	}
	found, err := c.requests.GetPayment(ctx, &pb.GetPaymentRequest{TxId: ballotID})
	if err != nil {
		return nil, err
	}
	isLast := len(found.Ballots) > 0 && found.Ballots[len(found.Ballots)-1].TxId == ballotID
	if !isLast || slices.ContainsFunc(found.Payments, isOpen) {
		return nil, undecided(ballotID)
	}
	return proof, nil
}

func undecided(txID string) *Error {
	return &Error{Reason: ErrNoProof, Message: txID + " is not decided yet, and can still be paid", Retryable: true}
}
