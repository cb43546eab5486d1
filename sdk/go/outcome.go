package quorate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// Verdict says what a program may book for its own payment.
type Verdict int

const (
	// NotFinal means that the id can still be paid, or that the node cannot say. Ask again later.
	NotFinal Verdict = iota
	// Paid means that the id is paid with this payment's value.
	Paid
	// OtherValuePaid means that the id is paid with another value.
	OtherValuePaid
	// NeverPaid means that the id has ended unpaid, and for good. Read the prospect's Refund before
	// a refund.
	NeverPaid
)

// VerdictOf reads an id's outcome for one of its payments.
func VerdictOf(outcome *pb.PaymentOutcome, own *pb.Payment) Verdict {
	kind := outcome.GetProspect().GetKind()
	// A node before release 0.4.0 can say that an id is paid, but not that it never will be.
	if outcome.GetProspect() == nil && outcome.GetStatus() == "CONFIRMED" {
		kind = pb.ProspectKind_PROSPECT_KIND_PAID
	}
	switch kind {
	case pb.ProspectKind_PROSPECT_KIND_PAID:
		if bytes.Equal(outcome.GetDigest(), own.GetDigest()) {
			return Paid
		}
		return OtherValuePaid
	case pb.ProspectKind_PROSPECT_KIND_NEVER:
		return NeverPaid
	default:
		return NotFinal
	}
}

// Ending says how a request has ended, and what has become of its id.
type Ending struct {
	// Payment is the caller's own request. It can be CANCELLED although the id is paid.
	Payment *pb.Payment
	// Outcome is the id's outcome, with its prospect.
	Outcome *pb.PaymentOutcome
	// Paid is the payment that was made under the id, or nil. It may have another value.
	Paid *pb.Payment
}

// Verdict says what the caller may book.
func (e Ending) Verdict() Verdict { return VerdictOf(e.Outcome, e.Payment) }

// Outcome says what has become of an id, and in its prospect what will. See [VerdictOf].
func (c *Client) Outcome(ctx context.Context, txID string) (*pb.PaymentOutcome, error) {
	found, err := c.Payment(ctx, txID)
	if err == nil && found.Outcome == nil {
		return nil, &Error{Reason: "UNIMPLEMENTED", Message: "this node reports no outcome: upgrade it to 0.3.0"}
	}
	return found.GetOutcome(), err
}

// WaitForOutcome waits until nothing is open under the payment's id, and returns both ends. Book
// only what the verdict says, because anybody can request a cancelled or expired id again. If the
// context ends first, the error is [ErrNotEnded], and the payment can still be made.
func (c *Client) WaitForOutcome(ctx context.Context, payment *pb.Payment) (Ending, error) {
	var ended Ending
	err := c.retry(ctx, func(ctx context.Context) error {
		found, err := c.requests.GetPayment(ctx, &pb.GetPaymentRequest{TxId: payment.GetTxId()})
		if err == nil {
			ended, err = ending(payment, found)
		}
		return err
	})
	if last, ok := errors.AsType[*Error](err); ok && last.Retryable {
		message := fmt.Sprintf("the wait for %s has stopped. The payment can still be made, "+
			"so wait again and do not pay in another way", payment.GetTxId())
		return Ending{}, fmt.Errorf("%w (%w)", &Error{Reason: ErrNotEnded, Message: message, Retryable: true}, err)
	}
	return ended, err
}

// WaitForEnd waits as [Client.WaitForOutcome] does, and returns only the caller's payment. Its
// status is CONFIRMED if it is paid, and SUPERSEDED if the id is paid with another value. No other
// status says that the id stays unpaid.
func (c *Client) WaitForEnd(ctx context.Context, payment *pb.Payment) (*pb.Payment, error) {
	ended, err := c.WaitForOutcome(ctx, payment)
	switch ended.Verdict() {
	case Paid:
		ended.Payment.Status = "CONFIRMED"
	case OtherValuePaid:
		ended.Payment.Status = "SUPERSEDED"
	}
	return ended.Payment, err
}

// ending returns how the id and the payment with this digest have ended.
func ending(own *pb.Payment, found *pb.GetPaymentResponse) (Ending, error) {
	isSame := func(payment *pb.Payment) bool { return bytes.Equal(payment.Digest, own.GetDigest()) }
	latest := first(found.Payments, isSame)
	if latest == nil {
		return Ending{}, &Error{Reason: "UNKNOWN_REQUEST", Message: own.GetTxId() + " has no request with this digest"}
	}
	outcome := found.Outcome
	if outcome == nil {
		outcome = outcomeOfOlderNode(found.Payments)
	}
	if !outcome.Ended {
		return Ending{}, &Error{Reason: ErrNotEnded, Message: "it is " + outcome.Status, Retryable: true}
	}
	// A value that was requested again, or got direct votes, has several entries with one digest.
	deciding := first(found.Payments, func(payment *pb.Payment) bool {
		return isSame(payment) && bytes.Equal(payment.Digest, outcome.Digest) && payment.Status == outcome.Status
	})
	payment := cmp.Or(deciding, latest)
	// The other requests of an id close a moment after the id has ended.
	if !isPaid(payment) && isRequested(payment) {
		return Ending{}, &Error{Reason: ErrNotEnded, Message: "it is " + payment.Status, Retryable: true}
	}
	return Ending{Payment: payment, Outcome: outcome, Paid: first(found.Payments, isPaid)}, nil
}

// outcomeOfOlderNode serves nodes before release 0.3.0, which give no outcome.
func outcomeOfOlderNode(payments []*pb.Payment) *pb.PaymentOutcome {
	paid := first(payments, isPaid)
	open := first(payments, isOpen)
	deciding := cmp.Or(paid, open, payments[0])
	return &pb.PaymentOutcome{
		TxId:     deciding.TxId,
		Status:   deciding.Status,
		Ended:    paid != nil || open == nil,
		Digest:   deciding.Digest,
		BallotId: deciding.BallotId,
	}
}

func first(payments []*pb.Payment, matches func(*pb.Payment) bool) *pb.Payment {
	if at := slices.IndexFunc(payments, matches); at >= 0 {
		return payments[at]
	}
	return nil
}

func isPaid(payment *pb.Payment) bool { return payment.Status == "CONFIRMED" }

func isRequested(payment *pb.Payment) bool { return payment.Request != nil && !payment.Request.Closed }

func isOpen(payment *pb.Payment) bool {
	switch payment.BallotState {
	case pb.BallotState_BALLOT_STATE_UNSPECIFIED, // It has no ballot.
		pb.BallotState_BALLOT_STATE_CONFIRMED,
		pb.BallotState_BALLOT_STATE_FAILED,
		pb.BallotState_BALLOT_STATE_ABORTED_BYZANTINE,
		pb.BallotState_BALLOT_STATE_ABORTED_SPLIT,
		pb.BallotState_BALLOT_STATE_ABORTED_TIMEOUT:
		return isRequested(payment)
	default:
		return true
	}
}
