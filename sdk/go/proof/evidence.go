package proof

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

func verifyAccusation(proof *pb.AccusationProof, r *rules) (Fact, error) {
	accusations, err := openQuorum[*pb.AccusationStatement](proof.Accusations, r)
	if err != nil {
		return nil, err
	}
	fact := Accusation{Epoch: r.Epoch, NodeID: accusations[0].Accused}
	for _, accusation := range accusations {
		if accusation.Accused != fact.NodeID || accusation.NodeId == fact.NodeID {
			return nil, errors.New("the statements do not all accuse the same other member")
		}
		fact.Accusers = append(fact.Accusers, accusation.NodeId)
	}
	return fact, check(r.members[fact.NodeID] != nil, "the accused is not a member")
}

func verifyEvidence(evidence *pb.Misbehaviour, r *rules) (Fact, error) {
	pair := evidence.GetDoubleVote()
	switch {
	case pair == nil:
		return minorityVote(evidence.GetMinorityVote(), r)
	case decode(pair.First.GetStatement(), &pb.PbftVoteStatement{}) == nil:
		return doublePBFTVote(pair, r)
	}
	return doubleVote(pair, r)
}

func openPair[S statement](pair *pb.DoubleVote, r *rules) (a, b S, err error) {
	a, errA := open[S](pair.First, r)
	b, errB := open[S](pair.Second, r)
	return a, b, cmp.Or(errA, errB, check(a.GetNodeId() == b.GetNodeId(), "the votes are from two trustees"))
}

func doubleVote(pair *pb.DoubleVote, r *rules) (Fact, error) {
	a, b, err := openPair[*pb.VoteStatement](pair, r)
	if err != nil {
		return nil, err
	}
	apart := max(a.TimeMs, b.TimeMs) - min(a.TimeMs, b.TimeMs)
	return Misbehaviour{r.Epoch, a.TxId, a.NodeId, pb.ViolationType_VIOLATION_TYPE_DOUBLE_VOTING}, cmp.Or(
		check(a.TxId == b.TxId && !proto.Equal(a.Choice, b.Choice), "the two votes do not conflict"),
		// Further apart, the trustee may simply have lost its disk.
		check(apart <= r.VoteTimeoutMs+2*r.ClockSkewMs, "the votes are more than a lifetime apart"),
	)
}

func doublePBFTVote(pair *pb.DoubleVote, r *rules) (Fact, error) {
	a, b, err := openPair[*pb.PbftVoteStatement](pair, r)
	if err != nil {
		return nil, err
	}
	isBinding := a.Phase == pb.PbftPhase_PBFT_PHASE_PREPARE || a.Phase == pb.PbftPhase_PBFT_PHASE_COMMIT
	isSamePlace := bytes.Equal(a.Base, b.Base) && a.Phase == b.Phase && a.View == b.View && a.Number == b.Number
	if !isBinding || !isSamePlace || bytes.Equal(a.Digest, b.Digest) {
		return nil, errors.New("the two PBFT votes do not conflict")
	}
	place := fmt.Sprintf("pbft:%d:%d", a.View, a.Number)
	return Misbehaviour{r.Epoch, place, a.NodeId, pb.ViolationType_VIOLATION_TYPE_DOUBLE_VOTING}, nil
}

func minorityVote(proof *pb.MinorityVote, r *rules) (Fact, error) {
	dissent, err := open[*pb.VoteStatement](proof.GetDissent(), r)
	if err != nil {
		return nil, err
	}
	majority, err := openQuorum[*pb.VoteStatement](proof.GetMajority(), r)
	if err != nil {
		return nil, err
	}
	value := majority[0].Choice
	for _, vote := range majority {
		if vote.TxId != dissent.TxId || vote.NodeId == dissent.NodeId || !proto.Equal(vote.Choice, value) {
			return nil, errors.New("t other members have not voted for one value in this ballot")
		}
	}
	if !isValue(value) || !isValue(dissent.Choice) || proto.Equal(value, dissent.Choice) {
		return nil, errors.New("the dissent and the majority are not for two different values")
	}
	return Misbehaviour{r.Epoch, dissent.TxId, dissent.NodeId, pb.ViolationType_VIOLATION_TYPE_MINORITY_VOTE}, nil
}
