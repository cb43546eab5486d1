package quorate_test

import (
	"context"
	"fmt"
	"iter"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	quorate "github.com/quorate/quorate/sdk/go"
	"github.com/quorate/quorate/sdk/go/callback"
	"github.com/quorate/quorate/sdk/go/proof"
	"github.com/quorate/quorate/sdk/go/quoratetest"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

const confirmed = pb.BallotState_BALLOT_STATE_CONFIRMED

type scenario struct {
	*quoratetest.Cluster
	ctx      context.Context
	verifier *proof.Verifier
}

// TestCluster runs the scenario that sdk/README.md describes.
func TestCluster(t *testing.T) {
	cluster := quoratetest.Start(t, "--nodes", "3", "--processes")
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	verifier, err := proof.NewVerifier(cluster.ID)
	require.NoError(t, err)
	s := scenario{cluster, ctx, verifier}
	t.Run("a payment is made in its second try", s.secondTry)
	t.Run("a paid rival is not one's own payment", s.rival)
	t.Run("a corrected request is not booked as cancelled", s.correction)
	t.Run("a node is killed", s.kill)
	t.Run("a person and a callback approve a request", s.request)
	t.Run("a repeated job does not overrule a colleague", s.overrule)
	t.Run("too many watches are reported and a decline arrives", s.crowd)
	t.Run("a certificate is replaced", s.replace)
	t.Run("mistakes fail without retries", s.mistakes)
	t.Run("a call for another cluster is refused", s.otherCluster)
	t.Run("a dissenter is convicted", s.dissent)
}

// must returns a function that gives the value of a call, or fails the test with its error.
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		require.NoError(t, err)
		return value
	}
}

func (s scenario) awaitChange(t *testing.T, client *quorate.Client, txID string, change pb.RequestChange) {
	for event, err := range client.Watch(s.ctx, quorate.WatchOptions{TxID: txID}) {
		require.NoError(t, err)
		if event.GetRequestChanged().GetChange() == change {
			return
		}
	}
}

func (s scenario) crowd(t *testing.T) {
	two := s.Client(t, "node2")
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	payment := must(two.Request(ctx, 0, quorate.Number("crowded", 1).Item("")))(t)[0]
	failures := make(chan error, 1025)
	for range cap(failures) {
		go func() {
			for _, err := range two.Watch(ctx, quorate.WatchOptions{TxID: "silent"}) {
				failures <- err
			}
		}()
	}
	require.ErrorIs(t, <-failures, quorate.ErrTooManyWatches)
	require.Len(t, must(two.Decline(ctx, payment, "no"))(t).Payment.Request.Declines, 1)
}

func (s scenario) checkNotEnded(t *testing.T, client *quorate.Client, payment *pb.Payment) {
	briefly := func() context.Context {
		ctx, cancel := context.WithTimeout(s.ctx, 300*time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}
	_, err := client.WaitForEnd(briefly(), payment)
	require.ErrorIs(t, err, quorate.ErrNotEnded)
	require.ErrorContains(t, err, "can still be made")
	_, err = client.Proof(briefly(), payment.TxId)
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func (s scenario) secondTry(t *testing.T) {
	const txID, second = "inv-30", "request-try:2:inv-30"
	one, two := s.Client(t, "node1"), s.Client(t, "node2")
	payment := must(one.Request(s.ctx, 0, quorate.Number(txID, 30).Item("")))(t)[0]
	must(one.Approve(s.ctx, payment))(t)
	var (
		background  sync.WaitGroup
		ended       func(*testing.T) *pb.Payment
		certificate func(*testing.T) []byte
	)
	background.Go(func() { ended = must(one.WaitForEnd(s.ctx, payment)) })
	background.Go(func() { certificate = must(one.Proof(s.ctx, txID)) })
	s.Control(t, "kill", "node1")
	must(two.Approve(s.ctx, payment))(t)
	s.awaitChange(t, two, txID, pb.RequestChange_REQUEST_CHANGE_RELEASED)
	must(two.Withdraw(s.ctx, payment))(t)
	s.awaitChange(t, two, txID, pb.RequestChange_REQUEST_CHANGE_LAPSED)
	s.checkNotEnded(t, two, payment)
	must(two.Approve(s.ctx, payment))(t)
	s.Control(t, "start", "node1")

	background.Wait()
	require.Equal(t, "CONFIRMED", ended(t).Status)
	require.Equal(t, second, must(one.Outcome(s.ctx, txID))(t).BallotId)
	for _, proven := range [][]byte{certificate(t), must(one.Proof(s.ctx, second))(t)} {
		require.Equal(t, second, must(s.verifier.VerifyCertificate(proven, txID))(t).TxID)
	}
	_, err := s.verifier.VerifyCertificate(certificate(t), "inv-3")
	require.ErrorIs(t, err, proof.ErrNotProven)
	first := must(one.BallotProof(s.ctx, txID))(t)
	require.IsType(t, proof.Abort{}, must(s.verifier.Verify(first))(t))
	require.Empty(t, must(one.Evidence(s.ctx, txID))(t))
}

func (s scenario) rival(t *testing.T) {
	one, two := s.Client(t, "node1"), s.Client(t, "node2")
	item := quorate.Number("contested", 1).Item("")
	own := must(two.Request(s.ctx, 0, item))(t)[0]
	must(two.Cancel(s.ctx, own))(t)
	require.Equal(t, "CANCELLED", must(two.WaitForEnd(s.ctx, own))(t).Status)
	_, err := two.Proof(s.ctx, "contested")
	require.ErrorIs(t, err, quorate.ErrUnknownTransaction)

	// A repeated request returns when that node has seen it, so neither decline comes too early.
	must(two.Request(s.ctx, 0, item))(t)
	must(one.Request(s.ctx, 0, item))(t)
	must(one.Decline(s.ctx, own, "no"))(t)
	require.Equal(t, "DECLINED", must(two.Decline(s.ctx, own, "no"))(t).Payment.Status)
	s.checkNotEnded(t, two, own)

	rival := must(one.Request(s.ctx, 0, quorate.Number("contested", 2).Item("")))(t)[0]
	must(one.Approve(s.ctx, rival))(t)
	must(two.Approve(s.ctx, rival))(t)
	require.Equal(t, "SUPERSEDED", must(two.WaitForEnd(s.ctx, own))(t).Status)
	require.Equal(t, "CONFIRMED", must(two.WaitForEnd(s.ctx, rival))(t).Status)
}

func (s scenario) correction(t *testing.T) {
	one, two := s.Client(t, "node1"), s.Client(t, "node2")
	own := must(two.Request(s.ctx, 0, quorate.Number("po-7", 120_500).Item("")))(t)[0]
	cancelled := must(two.Cancel(s.ctx, own))(t)
	require.Equal(t, pb.ProspectKind_PROSPECT_KIND_NOT_NOW, cancelled.Outcome.GetProspect().GetKind())
	require.Equal(t, quorate.NotFinal, must(two.WaitForOutcome(s.ctx, own))(t).Verdict())

	corrected := must(two.Request(s.ctx, 0, quorate.Number("po-7", 12_050).Item("")))(t)[0]
	s.checkNotEnded(t, two, own)
	must(one.Approve(s.ctx, corrected))(t)
	must(two.Approve(s.ctx, corrected))(t)
	require.Equal(t, "SUPERSEDED", must(two.WaitForEnd(s.ctx, own))(t).Status)
	require.Equal(t, quorate.Paid, must(two.WaitForOutcome(s.ctx, corrected))(t).Verdict())
	ended := must(two.WaitForOutcome(s.ctx, own))(t)
	require.Equal(t, "CANCELLED", ended.Payment.Status)
	require.Equal(t, quorate.OtherValuePaid, ended.Verdict())
	require.Equal(t, uint64(12_050), ended.Outcome.Prospect.Value.GetNumber())
	require.Equal(t, corrected.Digest, ended.Paid.Digest)

	_, err := two.Decline(s.ctx, corrected, "too late")
	var refusal *quorate.Error
	require.ErrorAs(t, err, &refusal)
	require.Equal(t, quorate.Paid, quorate.VerdictOf(refusal.Outcome, corrected))
}

func (s scenario) kill(t *testing.T) {
	one, two := s.Client(t, "node1"), s.Client(t, "node2")
	next, stop := iter.Pull2(one.Watch(s.ctx, quorate.WatchOptions{FromRevision: 1}))
	defer stop()
	var seen []*pb.BoardEvent
	watchUntil := func(state pb.BallotState) {
		for {
			event, err, _ := next()
			require.NoError(t, err)
			if seen = append(seen, event); event.TxId == "pallets" && event.GetStateChanged().GetTo() == state {
				return
			}
		}
	}
	var (
		background sync.WaitGroup
		waited     quorate.Result
		many       []quorate.Result
	)
	vote := quorate.Number("pallets", 42)
	background.Go(func() { waited.Ballot, waited.Err = one.Vote(s.ctx, vote, quorate.WaitConfirmed) })
	watchUntil(pb.BallotState_BALLOT_STATE_COLLECTING)

	s.Control(t, "kill", "node1")
	votes := []quorate.Vote{quorate.Number("pallets", 43)}
	for i := range uint64(1100) {
		votes = append(votes, quorate.Number(fmt.Sprint("many-", i), i))
	}
	background.Go(func() { many = one.VoteMany(s.ctx, votes) })
	key, err := quorate.LoadVoteKey(s.VoteKey("node2"))
	require.NoError(t, err)
	signed, err := two.SignVote(s.ctx, vote, key, s.ID)
	require.NoError(t, err)
	_, err = two.Vote(s.ctx, signed, quorate.WaitRecorded)
	require.NoError(t, err)
	s.Control(t, "start", "node1")

	background.Wait()
	require.Equal(t, confirmed, waited.Ballot.GetState(), waited.Err)
	require.ErrorIs(t, many[0].Err, quorate.ErrSecondChoice)
	for i, result := range many[1:] {
		require.Equal(t, fmt.Sprint("many-", i), result.Ballot.GetTxId(), result.Err)
	}
	certificate, err := one.Proof(s.ctx, "pallets")
	require.NoError(t, err)
	decision, err := s.verifier.VerifyCertificate(certificate, "pallets")
	require.NoError(t, err)
	require.EqualValues(t, 42, decision.Value.GetNumber())

	watchUntil(confirmed)
	for event, err := range one.Watch(s.ctx, quorate.WatchOptions{FromRevision: 1}) {
		require.NoError(t, err)
		require.True(t, proto.Equal(event, seen[0]), "the watch gave %v instead of %v", seen[0], event)
		if seen = seen[1:]; len(seen) == 0 {
			break
		}
	}
	_, err = two.SignVote(s.ctx, votes[0], key, s.ID)
	require.ErrorIs(t, err, quorate.ErrSecondChoice)
	_, err = two.SignVote(s.ctx, quorate.Abstain("new"), key, strings.Repeat("0", 64))
	require.ErrorIs(t, err, quorate.ErrWrongCluster)
}

func (s scenario) overrule(t *testing.T) {
	service := s.Client(t, "node2")
	config := s.Config(t, "node2")
	config.Cert = filepath.Join(s.Dir, "node2", "operator.crt")
	config.Key = filepath.Join(s.Dir, "node2", "operator.key")
	colleague, err := quorate.NewClient(config)
	require.NoError(t, err)
	defer colleague.Close()

	payments, err := service.Request(s.ctx, 0, quorate.Number("payout", 901).Item(""))
	require.NoError(t, err)
	_, err = service.Approve(s.ctx, payments[0])
	require.NoError(t, err)
	seen, err := colleague.Decline(s.ctx, payments[0], "fraud")
	require.NoError(t, err)
	_, err = service.Approve(s.ctx, seen.Payment)
	require.ErrorIs(t, err, quorate.ErrDeclined)
	result, err := service.Overrule(s.ctx, seen.Payment)
	require.NoError(t, err)
	require.Equal(t, []string{"node2"}, result.Payment.ApprovedBy)
	_, err = colleague.Decline(s.ctx, payments[0], "fraud")
	require.NoError(t, err)
	_, err = service.Overrule(s.ctx, seen.Payment)
	require.ErrorIs(t, err, quorate.ErrDeclined)
}

func (s scenario) request(t *testing.T) {
	client, item := s.Client(t, "node2"), quorate.Number("rent", 7).Item("March")
	payments, err := client.Request(s.ctx, 0, item)
	require.NoError(t, err)
	review, err := client.Review(s.ctx, item)
	require.NoError(t, err)
	require.Equal(t, payments[0].Digest, review.Reviews[0].Payment.Digest)
	inbox, err := client.Inbox(s.ctx)
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(inbox, func(p *pb.Payment) bool { return p.TxId == "rent" }))
	result, err := client.Decline(s.ctx, payments[0], "late")
	require.NoError(t, err)
	require.Equal(t, "late", result.Payment.Request.Declines[0].Reason)
	result, err = client.Withdraw(s.ctx, payments[0])
	require.NoError(t, err)
	require.Empty(t, result.Payment.Request.Declines)
	_, err = client.Approve(s.ctx, &pb.Payment{TxId: "rent", Digest: make([]byte, 32)})
	require.Error(t, err)
	_, err = client.Approve(s.ctx, payments[0])
	require.NoError(t, err)

	secret := "whsec_" + strings.Repeat("abcd", 11)
	handler, err := callback.NewHandler(secret, func(_ context.Context, request callback.Request) callback.Answer {
		if request.Value == "7" {
			return callback.Answer{Decision: callback.Approve}
		}
		return callback.Answer{Decision: callback.Hold}
	})
	require.NoError(t, err)
	server := httptest.NewServer(handler)
	defer server.Close()
	file := func(name string) string { return filepath.Join(s.Dir, "node3", "data", name) }
	policy := fmt.Appendf(nil, `rule = [{ name = "all", kind = "any", result = "allow" }]
		callback.accounts = { url = %q, secret_path = "secret" }`, server.URL)
	require.NoError(t, os.WriteFile(file("secret"), []byte(secret), 0o600))
	require.NoError(t, os.WriteFile(file("draft"), policy, 0o600))
	require.NoError(t, os.Rename(file("draft"), file("policy.toml")))
	for event, err := range client.Watch(s.ctx, quorate.WatchOptions{TxID: "rent"}) {
		require.NoError(t, err)
		if event.GetStateChanged().GetTo() == confirmed {
			break
		}
	}
	paid, err := client.Payment(s.ctx, "rent")
	require.NoError(t, err)
	require.Equal(t, []string{"node2", "node3"}, paid.Payments[0].ApprovedBy)
}

func (s scenario) replace(t *testing.T) {
	watching, idle := s.Client(t, "node1"), s.Client(t, "node1")
	vote := quorate.Number("renewed", 1)
	_, err := idle.Vote(s.ctx, vote, quorate.WaitRecorded)
	require.NoError(t, err)
	replace := sync.OnceFunc(func() {
		output, err := exec.Command("../replace-certificate", s.Dir, s.Config(t, "node1").Endpoint).CombinedOutput()
		require.NoError(t, err, "%s", output)
		_, err = s.Client(t, "node2").Vote(s.ctx, vote, quorate.WaitRecorded)
		require.NoError(t, err)
	})
	for event, err := range watching.Watch(s.ctx, quorate.WatchOptions{TxID: "renewed"}) {
		require.NoError(t, err)
		if replace(); event.GetStateChanged().GetTo() == confirmed {
			break
		}
	}
	_, err = idle.Status(s.ctx, "renewed")
	require.NoError(t, err)

	config, link := s.Config(t, "node1"), filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.Symlink(config.Key, link))
	config.Key = link
	client, err := quorate.NewClient(config)
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, os.Remove(link))
	_, err = client.Rules(s.ctx)
	require.NoError(t, err, "a client outlives its files")
}

func (s scenario) mistakes(t *testing.T) {
	config := s.Config(t, "node1")
	config.CACert = filepath.Join(s.Dir, "node1", "node1-clients-ca.crt")
	client, err := quorate.NewClient(config)
	require.NoError(t, err)
	defer client.Close()
	_, err = client.Rules(s.ctx)
	require.ErrorIs(t, err, quorate.ErrTLSRefused)

	config.Key = s.Config(t, "node2").Key
	_, err = quorate.NewClient(config)
	require.ErrorIs(t, err, quorate.ErrConfig)
}

func (s scenario) otherCluster(t *testing.T) {
	config := s.Config(t, "node1")
	require.Equal(t, s.ID, config.ClusterID)
	config.ClusterID = strings.Repeat("0", 64)
	client, err := quorate.NewClient(config)
	require.NoError(t, err)
	defer client.Close()
	_, err = client.Vote(s.ctx, quorate.Number("astray", 1), quorate.WaitRecorded)
	require.ErrorIs(t, err, quorate.ErrWrongCluster)
	next, stop := iter.Pull2(client.Watch(s.ctx, quorate.WatchOptions{FromRevision: 1}))
	defer stop()
	_, err, _ = next()
	require.ErrorIs(t, err, quorate.ErrWrongCluster)
}

func (s scenario) dissent(t *testing.T) {
	for i, node := range []string{"node3", "node1", "node2"} {
		_, err := s.Client(t, node).Vote(s.ctx, quorate.Number("split", uint64(min(i, 1))), quorate.WaitRecorded)
		require.NoError(t, err)
	}
	s.Control(t, "kill", "node3")
	config := s.Config(t, "node1")
	config.Endpoint = s.Config(t, "node3").Endpoint + ", " + config.Endpoint
	client, err := quorate.NewClient(config)
	require.NoError(t, err)
	defer client.Close()

	abort, err := client.Proof(s.ctx, "split")
	require.NoError(t, err)
	fact, err := s.verifier.Verify(abort)
	require.IsType(t, proof.Abort{}, fact, err)
	evidence, err := client.Evidence(s.ctx, "split")
	require.Len(t, evidence, 1, err)
	fact, err = s.verifier.Verify(evidence[0])
	require.NoError(t, err)
	require.Equal(t, "node3", fact.(proof.Misbehaviour).NodeID)
}
