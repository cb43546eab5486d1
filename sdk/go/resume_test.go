package quorate

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// flakyNode breaks its streams at points where a real cluster does not break them on demand.
type flakyNode struct {
	pb.UnimplementedVoteServiceServer
	breakAfter chan int
}

func (n flakyNode) Watch(request *pb.WatchRequest, stream grpc.ServerStreamingServer[pb.WatchResponse]) error {
	count := <-n.breakAfter
	if count > 0 && request.FromRevision != 7 {
		return status.Errorf(codes.InvalidArgument, "resumed at %d", request.FromRevision)
	}
	stream.SendHeader(metadata.Pairs("quorate-from-revision", "7"))
	for i, revision := range []uint64{7, 7, 7, 9} {
		if i == count {
			return status.Error(codes.Unavailable, "broken")
		}
		stream.Send(&pb.WatchResponse{Event: &pb.BoardEvent{Revision: revision, TimeMs: uint64(i)}})
	}
	return nil
}

// SubmitStream answers one vote of each stream.
func (flakyNode) SubmitStream(stream pb.VoteService_SubmitStreamServer) error {
	vote, err := stream.Recv()
	if err != nil {
		return err
	}
	answer := &pb.SubmitResponse{Ballot: &pb.Ballot{TxId: vote.Submit.TxId}}
	stream.Send(&pb.SubmitStreamResponse{Id: vote.Id, Result: &pb.SubmitStreamResponse_Submitted{Submitted: answer}})
	return status.Error(codes.Unavailable, "broken")
}

func connectTo(t *testing.T, node flakyNode) *Client {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterVoteServiceServer(server, node)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &Client{conn: conn, votes: pb.NewVoteServiceClient(conn)}
}

func TestWatchResumesInsideARevision(t *testing.T) {
	node := flakyNode{breakAfter: make(chan int, 4)}
	for _, count := range []int{0, 2, 1, 4} {
		node.breakAfter <- count
	}
	var got []uint64
	for event, err := range connectTo(t, node).Watch(t.Context(), WatchOptions{PastOnly: true}) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, event.TimeMs)
	}
	if want := []uint64{0, 1, 2, 3}; !slices.Equal(got, want) {
		t.Errorf("events = %v, want %v", got, want)
	}
}

func TestVoteManyRepeatsOnlyUnansweredVotes(t *testing.T) {
	votes := []Vote{Number("a", 1), Data("b", []byte{2}), Abstain("c")}
	for i, result := range connectTo(t, flakyNode{}).VoteMany(t.Context(), votes) {
		if result.Ballot.GetTxId() != votes[i].txID {
			t.Errorf("result %d = %v", i, result)
		}
	}
}

func TestARepeatedCallSaysHowLongItHasWaited(t *testing.T) {
	attempts := 0
	method := func(ctx context.Context, _ int, _ ...grpc.CallOption) (int, error) {
		if attempts++; attempts == 1 {
			return 0, &Error{Retryable: true, RetryAfter: 100 * time.Millisecond}
		}
		sent, _ := metadata.FromOutgoingContext(ctx)
		return strconv.Atoi(strings.Join(sent.Get("quorate-queued-ms"), ","))
	}
	if waited, err := call(t.Context(), connectTo(t, flakyNode{}), method, 0); waited < 100 {
		t.Errorf("the second attempt has waited %d ms: %v", waited, err)
	}
}

func TestRetriesEnd(t *testing.T) {
	client := connectTo(t, flakyNode{})
	quarantine := &Error{Reason: ErrQuarantine, Retryable: true, RetryAfter: 24 * time.Hour}
	if err := client.retry(t.Context(), func(context.Context) error { return quarantine }); err != quarantine {
		t.Errorf("a wait beyond the deadline gives %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := client.VoteMany(ctx, []Vote{Abstain("a")})[0].Err; !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled context gives %v", err)
	}
}
