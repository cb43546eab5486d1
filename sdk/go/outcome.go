package quorate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// Outcome says what has become of an id. Compare its digest, because a rival can share the id.
func (c *Client) Outcome(ctx context.Context, txID string) (*pb.PaymentOutcome, error) {
	found, err := c.Payment(ctx, txID)
	if err == nil && found.Outcome == nil {
		return nil, &Error{Reason: "UNIMPLEMENTED", Message: "this node reports no outcome: upgrade it to 0.3.0"}
	}
	return found.GetOutcome(), err
}

// WaitForEnd waits until the request with this id and digest has ended, and returns it. Only the
// status CONFIRMED means that it is paid. If the context ends first, the error is [ErrNotEnded], and
// the payment can still be made.
func (c *Client) WaitForEnd(ctx context.Context, payment *pb.Payment) (*pb.Payment, error) {
	var ended *pb.Payment
	err := c.retry(ctx, func(ctx context.Context) error {
		found, err := c.requests.GetPayment(ctx, &pb.GetPaymentRequest{TxId: payment.GetTxId()})
		if err == nil {
			ended, err = endedPayment(payment, found)
		}
		return err
	})
	var last *Error
	if errors.As(err, &last) && last.Retryable {
		message := fmt.Sprintf("the wait for %s has stopped. The payment can still be made, "+
			"so wait again and do not pay in another way", payment.GetTxId())
		return nil, fmt.Errorf("%w (%w)", &Error{Reason: ErrNotEnded, Message: message, Retryable: true}, err)
	}
	return ended, err
}

// endedPayment returns how the payment with this digest has ended. A value that was requested again,
// or got direct votes, has several entries with one digest.
func endedPayment(own *pb.Payment, found *pb.GetPaymentResponse) (*pb.Payment, error) {
	var same []*pb.Payment
	for _, payment := range found.Payments {
		if !bytes.Equal(payment.Digest, own.GetDigest()) {
			continue
		}
		if payment.BallotState == pb.BallotState_BALLOT_STATE_CONFIRMED {
			return payment, nil
		}
		same = append(same, payment)
	}
	if len(same) == 0 {
		return nil, &Error{Reason: "UNKNOWN_REQUEST", Message: own.GetTxId() + " has no request with this digest"}
	}
	if at := slices.IndexFunc(same, isOpen); at >= 0 {
		return nil, &Error{Reason: ErrNotEnded, Message: "it is " + same[at].Status, Retryable: true}
	}
	for _, payment := range same {
		if bytes.Equal(payment.Digest, found.Outcome.GetDigest()) && payment.Status == found.Outcome.GetStatus() {
			return payment, nil
		}
	}
	return same[0], nil
}

func isOpen(payment *pb.Payment) bool {
	switch payment.BallotState {
	case pb.BallotState_BALLOT_STATE_UNSPECIFIED, // It has no ballot.
		pb.BallotState_BALLOT_STATE_CONFIRMED,
		pb.BallotState_BALLOT_STATE_FAILED,
		pb.BallotState_BALLOT_STATE_ABORTED_BYZANTINE,
		pb.BallotState_BALLOT_STATE_ABORTED_SPLIT,
		pb.BallotState_BALLOT_STATE_ABORTED_TIMEOUT:
		return payment.Request != nil && !payment.Request.Closed
	default:
		return true
	}
}
