package proof

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

func verifyAbort(proof *pb.AbortProof, r *rules) (Fact, error) {
	aborts, err := openQuorum[*pb.AbortStatement](proof.Aborts, r)
	if err != nil {
		return nil, err
	}
	fact := Abort{r.Epoch, aborts[0].TxId, map[string]pb.AbortReason{}}
	for _, abort := range aborts {
		if abort.TxId != fact.TxID {
			return nil, errors.New("the statements name more than one transaction")
		}
		fact.Reasons[abort.NodeId] = abort.Reason
	}
	return fact, nil
}

func verifyDecision(proof *pb.DecisionProof, r *rules) (Decision, error) {
	votes, err := openQuorum[*pb.VoteStatement](proof.GetVotes(), r)
	if err != nil {
		return Decision{}, err
	}
	decisions, err := openQuorum[*pb.DecisionStatement](proof.GetDecisions(), r)
	if err != nil {
		return Decision{}, err
	}
	first := decisions[0]
	for _, decision := range decisions {
		if decision.NodeId = ""; !proto.Equal(decision, first) {
			return Decision{}, errors.New("the decisions differ")
		}
	}
	fact := Decision{Epoch: r.Epoch, TxID: first.TxId, Value: first.Value, Reservation: first.Reservation, Calls: proof.GetCalls()}
	for _, vote := range votes {
		if vote.TxId != fact.TxID || !proto.Equal(vote.Choice, fact.Value) {
			return Decision{}, fmt.Errorf("the vote of %s is for another transaction or value", vote.NodeId)
		}
		fact.Voters = append(fact.Voters, vote.NodeId)
	}
	return fact, checkReservation(fact, r)
}

func checkReservation(d Decision, r *rules) error {
	account := check(d.Reservation.GetAccount() == r.Chain.Account, "the reservation is for another account")
	if !ids.IsRules(d.TxID) {
		payload, err := r.settlement.payload(d.TxID, d.Value, d.Calls)
		return cmp.Or(
			err,
			account,
			check(bytes.Equal(d.Reservation.GetPayload(), payload), "the payload does not follow from the value"),
			check(d.Reservation.GetNonce() >= r.Chain.FirstNonce, "the nonce is below the first nonce"),
		)
	}
	name, digest := fmt.Sprint("rules:", r.Epoch+1), d.Value.GetData()
	attempt, err := strconv.ParseUint(strings.TrimPrefix(d.TxID, name+":"), 10, 64)
	switch {
	case err != nil || d.TxID != fmt.Sprintf("%s:%d", name, attempt):
		return fmt.Errorf("a change must be named %s:TRY", name)
	case len(d.Calls) > 0:
		return errors.New("a change of rules cannot have the calls of a batch")
	case len(digest) != 32:
		return errors.New("the value of a change of rules must be a digest")
	case !r.settlement.allowsChange(digest, d.Reservation):
		return errors.New("the reservation does not fit the change of rules")
	case d.Reservation == nil:
		return nil
	}
	return account
}

// verifyLink returns the link's rules, if they are a genesis or the previous epoch has decided them.
func verifyLink(link *pb.RulesLink, previous *rules) (*rules, error) {
	if previous == nil {
		if link.Justification != nil || len(link.Observations) > 0 {
			return nil, errors.New("a genesis must have no justification")
		}
		return readRules(link, nil)
	}
	decision, err := verifyDecision(link.Justification, previous)
	if err != nil {
		return nil, err
	}
	if !ids.IsRules(decision.TxID) || !bytes.Equal(decision.Value.GetData(), digestOf(link.Document)) {
		return nil, errors.New("the trustees did not decide to adopt this document")
	}
	r, err := readRules(link, previous)
	switch {
	case err != nil:
		return nil, err
	case !bytes.Equal(decision.Reservation.GetPayload(), r.settlement.handover()):
		return nil, errors.New("the handover does not follow from the document")
	case decision.Reservation == nil:
		return r, check(len(link.Observations) == 0, "a change without a handover must have no observations")
	}
	return r, checkConfirmed(decision, link.Observations, previous)
}

// checkConfirmed is needed because a handover that failed on the chain also has a certificate.
func checkConfirmed(d Decision, signed []*pb.SignedStatement, r *rules) error {
	observations, err := openQuorum[*pb.ObservationStatement](signed, r)
	if err != nil {
		return err
	}
	seen := observations[0]
	for _, observation := range observations {
		if observation.NodeId = ""; !proto.Equal(observation, seen) {
			return errors.New("the observations differ")
		}
	}
	isSame := seen.TxId == d.TxID && seen.Nonce == d.Reservation.GetNonce()
	return check(isSame && seen.Outcome == pb.ChainOutcome_CHAIN_OUTCOME_CONFIRMED, "the handover was not confirmed")
}
