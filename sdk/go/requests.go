package quorate

import (
	"context"
	"time"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// Replacement repeats a FAILED payment as replace:ID, on a chain without payment markers.
// Check the failure at an independent endpoint first. If it was faked, both payments are made.
func Replacement(failedTxID, memo string) *pb.RequestItem {
	return &pb.RequestItem{What: &pb.RequestItem_Replace{Replace: failedTxID}, Memo: memo}
}

// Calls describes one contract call or a batch of calls on Ethereum, which the node encodes. If gas
// is 0, the node estimates the gas of a batch.
func Calls(txID, memo string, gas uint64, calls ...*pb.CallOrder) *pb.RequestItem {
	order := &pb.CallsOrder{Calls: calls, Gas: gas}
	return &pb.RequestItem{TxId: txID, What: &pb.RequestItem_Calls{Calls: order}, Memo: memo}
}

// BuilderFile describes the batch in a file from Safe's Transaction Builder. The gas is as in [Calls].
func BuilderFile(txID, memo string, gas uint64, content []byte) *pb.RequestItem {
	order := &pb.CallsOrder{BuilderFile: content, Gas: gas}
	return &pb.RequestItem{TxId: txID, What: &pb.RequestItem_Calls{Calls: order}, Memo: memo}
}

// Review says what the items would do, with their digests and warnings. Nothing is signed.
func (c *Client) Review(ctx context.Context, items ...*pb.RequestItem) (*pb.ReviewResponse, error) {
	return call(ctx, c, c.requests.Review, &pb.ReviewRequest{Items: items})
}

// Request asks the trustees to approve up to 1,000 items. A request is not an approval. A lifetime
// of 0 means 7 days.
func (c *Client) Request(ctx context.Context, lifetime time.Duration, items ...*pb.RequestItem) ([]*pb.Payment, error) {
	request := &pb.CreateRequestsRequest{Items: items, LifetimeMs: uint64(lifetime.Milliseconds())}
	answer, err := call(ctx, c, c.requests.CreateRequests, request)
	return answer.GetPayments(), err
}

// Inbox returns everything that waits for this trustee.
func (c *Client) Inbox(ctx context.Context) ([]*pb.Payment, error) {
	request := &pb.ListPaymentsRequest{Scope: pb.PaymentScope_PAYMENT_SCOPE_INBOX, PageSize: 1000}
	var payments []*pb.Payment
	for {
		page, err := call(ctx, c, c.requests.ListPayments, request)
		if err != nil {
			return nil, err
		}
		payments = append(payments, page.Payments...)
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return payments, nil
		}
	}
}

// Payment returns the requests and the ballots of a transaction id.
func (c *Client) Payment(ctx context.Context, txID string) (*pb.GetPaymentResponse, error) {
	return call(ctx, c, c.requests.GetPayment, &pb.GetPaymentRequest{TxId: txID})
}

// Approve approves exactly this value. The result's Held says what the policy still waits for.
func (c *Client) Approve(ctx context.Context, payment *pb.Payment) (*pb.AnswerResult, error) {
	return c.answer(ctx, pb.RequestAct_REQUEST_ACT_APPROVE, payment, "")
}

// Overrule approves in spite of payment.Stops, which a person must have seen. Any other stop of a
// colleague stays in force, and the call fails with [ErrDeclined].
func (c *Client) Overrule(ctx context.Context, payment *pb.Payment) (*pb.AnswerResult, error) {
	overrule := &pb.Overrule{Request: &pb.RequestName{TxId: payment.GetTxId(), Digest: payment.GetDigest()}}
	for _, stop := range payment.GetStops() {
		overrule.StopIds = append(overrule.StopIds, stop.GetId())
	}
	answer, err := call(ctx, c, c.requests.OverruleStops, &pb.OverruleStopsRequest{Overrules: []*pb.Overrule{overrule}})
	if err != nil {
		return nil, err
	}
	return onlyResult(answer.Results)
}

// Decline declines a request. The other trustees see the reason. They may still pay it, so read the
// prospect in the result's Outcome.
func (c *Client) Decline(ctx context.Context, payment *pb.Payment, reason string) (*pb.AnswerResult, error) {
	return c.answer(ctx, pb.RequestAct_REQUEST_ACT_DECLINE, payment, reason)
}

// Withdraw takes back this trustee's approval, or the caller's own decline.
func (c *Client) Withdraw(ctx context.Context, payment *pb.Payment) (*pb.AnswerResult, error) {
	return c.answer(ctx, pb.RequestAct_REQUEST_ACT_WITHDRAW, payment, "")
}

// Cancel ends the caller's own request before its nonce. The result's Outcome has the id's prospect.
func (c *Client) Cancel(ctx context.Context, payment *pb.Payment) (*pb.AnswerResult, error) {
	answer, err := call(ctx, c, c.requests.CancelRequests, &pb.CancelRequestsRequest{
		Requests: []*pb.RequestName{{TxId: payment.GetTxId(), Digest: payment.GetDigest()}},
	})
	if err != nil {
		return nil, err
	}
	return onlyResult(answer.Results)
}

func (c *Client) answer(ctx context.Context, act pb.RequestAct, payment *pb.Payment, reason string) (*pb.AnswerResult, error) {
	answer, err := call(ctx, c, c.requests.AnswerRequests, &pb.AnswerRequestsRequest{
		Act:      act,
		Requests: []*pb.RequestName{{TxId: payment.GetTxId(), Digest: payment.GetDigest()}},
		Reason:   reason,
	})
	if err != nil {
		return nil, err
	}
	return onlyResult(answer.Results)
}

func onlyResult(results []*pb.AnswerResult) (*pb.AnswerResult, error) {
	if len(results) != 1 {
		return nil, &Error{Reason: ErrInternal, Message: "the node did not answer with one result"}
	}
	if refusal := results[0].Error; refusal != nil {
		return nil, &Error{Reason: Reason(refusal.Reason), Message: refusal.Message, Outcome: results[0].Outcome}
	}
	return results[0], nil
}
