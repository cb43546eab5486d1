package proof

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

type statement interface {
	proto.Message
	GetClusterId() []byte
	GetRulesDigest() []byte
	GetNodeId() string
}

// openQuorum opens the statements of exactly t different members.
func openQuorum[S statement](signed []*pb.SignedStatement, r *rules) ([]S, error) {
	if len(signed) != int(r.Threshold) {
		return nil, fmt.Errorf("found %d statements of one kind instead of %d", len(signed), r.Threshold)
	}
	var opened []S
	last := ""
	for _, one := range signed {
		body, err := open[S](one, r)
		if err != nil {
			return nil, err
		}
		if body.GetNodeId() <= last {
			return nil, fmt.Errorf("members must be in ascending order, but %s follows %s", body.GetNodeId(), last)
		}
		opened, last = append(opened, body), body.GetNodeId()
	}
	return opened, nil
}

// open requires a statement to be canonical, well-formed and signed by a member.
func open[S statement](signed *pb.SignedStatement, r *rules) (S, error) {
	var none S
	if err := within("the length of a statement", len(signed.GetStatement()), 1, 16<<10); err != nil {
		return none, err
	}
	body := none.ProtoReflect().New().Interface().(S)
	if err := decode(signed.Statement, body); err != nil {
		return none, err
	}
	if err := checkStatement(body, signed, r); err != nil {
		return none, fmt.Errorf("the %s of %q: %w", proto.MessageName(body).Name(), body.GetNodeId(), err)
	}
	return body, nil
}

func checkStatement(body statement, signed *pb.SignedStatement, r *rules) error {
	member := r.members[body.GetNodeId()]
	domain, isWellFormed := inspect(body)
	switch {
	case !bytes.Equal(body.GetClusterId(), r.clusterID):
		return errors.New("it is for another cluster")
	case !bytes.Equal(body.GetRulesDigest(), r.digest):
		return errors.New("it was signed under other rules")
	case member == nil:
		return errors.New("it is not from a member")
	case !isWellFormed:
		return errors.New("it has an invalid field")
	}
	key := member.NodeKey
	if vote, ok := body.(*pb.VoteStatement); ok {
		key = member.VoteKey
		if isValue(vote.Choice) && !ids.IsRules(vote.TxId) {
			if err := r.settlement.checkValue(vote.Choice); err != nil {
				return err
			}
		}
	}
	if !verifies(key, tagged(domain, signed.Statement), signed.Signature) {
		return errors.New("it has an invalid signature")
	}
	if decision, ok := body.(*pb.DecisionStatement); ok {
		if message := r.settlement.approval(decision.Reservation); message != nil {
			return check(approvingKey(member.ChainAddress, message, signed.Approval) != nil, "it has no valid chain approval")
		}
	}
	return check(len(signed.Approval) == 0, "it must not have a chain approval")
}

func inspect(body statement) (domain string, isWellFormed bool) {
	switch s := body.(type) {
	case *pb.VoteStatement:
		return "vote", ids.IsTxID(s.TxId) && (isValue(s.Choice) || s.Choice.GetAbstention() != nil)
	case *pb.DecisionStatement:
		return "decision", ids.IsTxID(s.TxId) && isValue(s.Value)
	case *pb.AbortStatement:
		return "abort", ids.IsTxID(s.TxId) && s.Reason >= 1 && s.Reason <= pb.AbortReason_ABORT_REASON_TIMEOUT
	case *pb.ObservationStatement:
		return "observation", len(s.TxHash) <= 64 && len(s.BlockHash) <= 64
	case *pb.AccusationStatement:
		isKnown := s.Kind >= 1 && s.Kind <= pb.AccusationKind_ACCUSATION_KIND_OPERATOR
		return "accusation", (s.TxId == "" || ids.IsTxID(s.TxId)) && isKnown && len(s.SubjectDigest) == 32
	case *pb.PbftVoteStatement:
		return "pbft.vote", len(s.Base) == 32 && len(s.Digest) == 32
	}
	return "", false
}

func isNumber(choice *pb.Choice) bool {
	_, ok := choice.GetKind().(*pb.Choice_Number)
	return ok
}

func isValue(choice *pb.Choice) bool {
	return isNumber(choice) || (len(choice.GetData()) >= 1 && len(choice.GetData()) <= 1024)
}
