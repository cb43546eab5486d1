package quorate

import (
	"bytes"
	"context"
	"errors"
	"io"

	rpc "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// These are the points at which [Client.Vote] returns. A ballot that aborts or fails ends the wait too.
const (
	WaitRecorded  = pb.WaitFor_WAIT_FOR_RECORDED
	WaitDecided   = pb.WaitFor_WAIT_FOR_DECIDED
	WaitConfirmed = pb.WaitFor_WAIT_FOR_CONFIRMED
)

// A node works on 1,024 votes of a stream at once.
const batchSize = 1000

// Vote is a choice for one transaction. It is immutable, so every retry sends the same choice.
type Vote struct {
	txID   string
	choice *pb.Choice
	signed *pb.SignedStatement
}

// Number returns a vote for a number.
func Number(txID string, number uint64) Vote {
	return Vote{txID: txID, choice: &pb.Choice{Kind: &pb.Choice_Number{Number: number}}}
}

// Data returns a vote for 1 to 1,024 bytes, such as a call from the package evm.
func Data(txID string, data []byte) Vote {
	return Vote{txID: txID, choice: &pb.Choice{Kind: &pb.Choice_Data{Data: bytes.Clone(data)}}}
}

// Abstain returns an abstention.
func Abstain(txID string) Vote {
	return Vote{txID: txID, choice: &pb.Choice{Kind: &pb.Choice_Abstention{Abstention: &pb.Abstention{}}}}
}

// Item returns the same value as an item for [Client.Request] and [Client.Review].
func (v Vote) Item(memo string) *pb.RequestItem {
	return &pb.RequestItem{TxId: v.txID, What: &pb.RequestItem_Value{Value: proto.CloneOf(v.choice)}, Memo: memo}
}

func (v Vote) request(wait pb.WaitFor) *pb.SubmitRequest {
	request := &pb.SubmitRequest{TxId: v.txID, Wait: wait}
	if v.signed != nil {
		request.Vote = &pb.SubmitRequest_Statement{Statement: v.signed}
		return request
	}
	switch kind := v.choice.GetKind().(type) {
	case *pb.Choice_Number:
		request.Vote = &pb.SubmitRequest_Number{Number: kind.Number}
	case *pb.Choice_Data:
		request.Vote = &pb.SubmitRequest_Data{Data: kind.Data}
	case *pb.Choice_Abstention:
		request.Vote = &pb.SubmitRequest_Abstention{Abstention: kind.Abstention}
	}
	return request
}

// Vote casts a vote. Check the ballot's state, because an aborted ballot is not an error.
func (c *Client) Vote(ctx context.Context, vote Vote, wait pb.WaitFor) (*pb.Ballot, error) {
	answer, err := call(ctx, c, c.votes.Submit, vote.request(wait))
	return answer.GetBallot(), err
}

// Result is the result of one vote of [Client.VoteMany]. Exactly one of its fields is set.
type Result struct {
	Ballot *pb.Ballot
	Err    error
}

// VoteMany streams votes, and returns their results in the same order once they are recorded. If
// the context has no deadline, each 1,000 votes get 30 seconds.
func (c *Client) VoteMany(ctx context.Context, votes []Vote) []Result {
	results := make([]Result, len(votes))
	var err error
	for start := 0; start < len(votes) && err == nil; start += batchSize {
		end := min(start+batchSize, len(votes))
		err = c.retry(ctx, func(ctx context.Context) error {
			return c.submitBatch(ctx, votes[start:end], results[start:end])
		})
	}
	for i, result := range results {
		if result == (Result{}) {
			results[i].Err = err
		}
	}
	return results
}

// submitBatch sends the votes that have no result yet, and fails if any still has none.
func (c *Client) submitBatch(ctx context.Context, votes []Vote, results []Result) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.votes.SubmitStream(ctx)
	if err != nil {
		return err
	}
	var pending []*pb.SubmitStreamRequest
	for i, vote := range votes {
		if results[i] == (Result{}) {
			pending = append(pending, &pb.SubmitStreamRequest{Id: uint64(i), Submit: vote.request(WaitRecorded)})
		}
	}
	go func() {
		defer stream.CloseSend()
		for _, request := range pending {
			if stream.Send(request) != nil {
				return // Recv reports the cause.
			}
		}
	}()
	temporary := endedEarly()
	for missing := len(pending); missing > 0; {
		answer, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return temporary
		case err != nil:
			return err
		case answer.Id >= uint64(len(results)) || results[answer.Id] != (Result{}):
			return &Error{Reason: ErrInternal, Message: "the node answered a vote that was not sent"}
		}
		if ballot := answer.GetSubmitted().GetBallot(); ballot != nil {
			results[answer.Id].Ballot = ballot
		} else if refusal := fromSubmitError(answer.GetError()); !refusal.Retryable {
			results[answer.Id].Err = refusal
		} else {
			temporary = refusal
			continue
		}
		missing--
	}
	return nil
}

func fromSubmitError(refusal *pb.SubmitError) *Error {
	var full rpc.Status
	if proto.Unmarshal(refusal.GetDetails(), &full) != nil {
		return &Error{Reason: Reason(refusal.GetReason()), Message: refusal.GetMessage()}
	}
	full.Code, full.Message = refusal.GetCode(), refusal.GetMessage()
	return fromStatus(status.FromProto(&full))
}
