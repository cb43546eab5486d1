package quorate

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

const secondTry = "request-try:2:inv"

var aborted = &pb.GetCertificateResponse{Proof: &pb.Proof{Kind: &pb.Proof_Abort{Abort: &pb.AbortProof{}}}}

// scripted returns a client that gets these messages and errors in turn, and the ids that it has
// asked for. It shows the tries that a real cluster of this release does not produce on demand.
func scripted(t *testing.T, answers ...any) (*Client, *[]string) {
	var asked []string
	play := func(_ context.Context, _ string, request, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		answer := answers[len(asked)]
		asked = append(asked, request.(interface{ GetTxId() string }).GetTxId())
		if err, ok := answer.(error); ok {
			return err
		}
		proto.Merge(reply.(proto.Message), answer.(proto.Message))
		return nil
	}
	conn, err := grpc.NewClient("passthrough:///unused",
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(play))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return &Client{conn, pb.NewVoteServiceClient(conn), pb.NewRequestServiceClient(conn)}, &asked
}

func TestOnlyTheCanonicalIDOfALaterTryCounts(t *testing.T) {
	for _, number := range []string{"2", "10", "4294967295"} {
		require.True(t, ids.IsBallotOf("request-try:"+number+":inv", "inv"), number)
	}
	for _, number := range []string{"", "0", "1", "02", "+2", "2:2", "4294967296"} {
		require.False(t, ids.IsBallotOf("request-try:"+number+":inv", "inv"), number)
	}
	for _, other := range []string{secondTry + "2", "x" + secondTry, "request-try:2:x:inv", "2:inv", "replace:inv"} {
		require.False(t, ids.IsBallotOf(other, "inv"), other)
	}
	require.False(t, ids.IsBallotOf("inv", secondTry) || ids.IsBallotOf("request-try:3:inv", secondTry))
}

func TestAnOlderNodeIsFollowedToTheLastTry(t *testing.T) {
	first := &pb.Ballot{TxId: "inv"}
	open := &pb.GetPaymentResponse{Payments: []*pb.Payment{{Request: &pb.Request{}}}, Ballots: []*pb.Ballot{first}}
	continued := &pb.GetPaymentResponse{Ballots: []*pb.Ballot{first, {TxId: secondTry}}}
	client, asked := scripted(t,
		&pb.StatusResponse{Ballot: first}, aborted, open,
		&pb.StatusResponse{Ballot: first}, aborted, continued,
		&pb.StatusResponse{Ballot: &pb.Ballot{ContinuedAs: secondTry}}, aborted, continued,
		continued,
	)
	_, err := client.Proof(t.Context(), "inv")
	require.NoError(t, err)
	require.Equal(t, []string{"inv", secondTry, secondTry}, (*asked)[6:])
	_, err = client.Outcome(t.Context(), "inv")
	require.ErrorIs(t, err, Reason("UNIMPLEMENTED"))
}

func TestAnEarlierAbortIsNotTheProofOfACancelledRequest(t *testing.T) {
	client, _ := scripted(t, &pb.StatusResponse{Outcome: &pb.PaymentOutcome{Status: "CANCELLED", Ended: true}})
	_, err := client.Proof(t.Context(), "inv")
	require.ErrorIs(t, err, ErrUnknownTransaction)
}

func TestTheLiesOfEveryTryAreKept(t *testing.T) {
	lie := &pb.GetCertificateResponse{Evidence: []*pb.Evidence{{}}}
	client, asked := scripted(t, lie, aborted, lie, &Error{Reason: ErrUnknownTransaction})
	proofs, err := client.Evidence(t.Context(), "inv")
	require.Len(t, proofs, 2, err)
	require.Equal(t, "request-try:4:inv", (*asked)[3])
}

func TestDirectVotesForACancelledRequestAreWaitedFor(t *testing.T) {
	own := &pb.Payment{Digest: []byte{1}, Status: "CANCELLED", Request: &pb.Request{Closed: true}}
	step := func(status string) *pb.GetPaymentResponse {
		state := pb.BallotState(pb.BallotState_value["BALLOT_STATE_"+status])
		return &pb.GetPaymentResponse{
			Payments: []*pb.Payment{own, {Digest: own.Digest, Status: status, BallotState: state}},
			Outcome:  &pb.PaymentOutcome{Digest: own.Digest, Status: status, Ended: status != "SUBMITTED"},
		}
	}
	for _, end := range []string{"CONFIRMED", "FAILED"} {
		client, _ := scripted(t, step("SUBMITTED"), step(end))
		ended, err := client.WaitForEnd(t.Context(), own)
		require.Equal(t, end, ended.GetStatus(), err)
	}
}

func TestOnlyTheProspectNeverMakesAnUnpaidIDFinal(t *testing.T) {
	own := &pb.Payment{Digest: []byte{1}, Status: "FAILED"}
	for prospect, verdict := range map[*pb.Prospect]Verdict{
		nil: NotFinal,
		{Kind: pb.ProspectKind_PROSPECT_KIND_UNKNOWN}: NotFinal,
		{Kind: 99}: NotFinal,
		{Kind: pb.ProspectKind_PROSPECT_KIND_NEVER}: NeverPaid,
	} {
		outcome := &pb.PaymentOutcome{Digest: own.Digest, Status: "FAILED", Ended: true, Prospect: prospect}
		client, _ := scripted(t, &pb.GetPaymentResponse{Payments: []*pb.Payment{own}, Outcome: outcome})
		ended, err := client.WaitForOutcome(t.Context(), own)
		require.NoError(t, err)
		require.Equal(t, verdict, ended.Verdict(), prospect)
	}
}

func TestAnOlderNodeShowsAPaidCorrection(t *testing.T) {
	own := &pb.Payment{Digest: []byte{1}, Status: "CANCELLED", Request: &pb.Request{Closed: true}}
	client, _ := scripted(t,
		&pb.GetPaymentResponse{Payments: []*pb.Payment{{Digest: []byte{2}, Request: &pb.Request{}}, own}},
		&pb.GetPaymentResponse{Payments: []*pb.Payment{own, {Digest: []byte{2}, Status: "CONFIRMED"}}},
	)
	ended, err := client.WaitForEnd(t.Context(), own)
	require.Equal(t, "SUPERSEDED", ended.GetStatus(), err)
}
