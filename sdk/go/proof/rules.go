package proof

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"

	"lukechampine.com/blake3"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

var (
	clusterNameForm = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)
	nodeIDForm      = regexp.MustCompile(`^[a-z0-9_-]{1,63}$`)
)

// rules is the validated document of one epoch.
type rules struct {
	pb.RulesDocument
	link              *pb.RulesLink
	digest, clusterID []byte
	members           map[string]*pb.MemberRecord
	settlement        settlement

	// The addresses and the chain keys, in the order of the members. Keys on secp256k1 are compressed.
	chainAddresses, chainKeys [][]byte
}

func digestOf(document []byte) []byte {
	digest := blake3.Sum256(tagged("rules", document))
	return digest[:]
}

// readRules does not check that the previous epoch has decided the document. verifyLink does that.
func readRules(link *pb.RulesLink, previous *rules) (*rules, error) {
	r := &rules{link: link, digest: digestOf(link.Document), members: map[string]*pb.MemberRecord{}}
	if err := decode(link.Document, &r.RulesDocument); err != nil {
		return nil, err
	}
	kind, err := kindOf(r.Chain)
	if err := cmp.Or(r.checkSettings(), err); err != nil {
		return nil, err
	}
	if err := cmp.Or(r.readMembers(kind), r.follow(previous)); err != nil {
		return nil, err
	}
	r.settlement, err = kind.read(r, previous)
	return r, err
}

func (r *rules) follow(previous *rules) error {
	if previous == nil {
		r.clusterID = r.digest
		return check(r.Epoch == 1 && len(r.Predecessor) == 0, "the first document is not a genesis")
	}
	r.clusterID = previous.clusterID
	return cmp.Or(
		check(r.Epoch == previous.Epoch+1, "the document has another epoch"),
		check(bytes.Equal(r.Predecessor, previous.digest), "the document has another predecessor"),
		check(r.ClusterName == previous.ClusterName, "the cluster's name has changed"),
		check(r.Chain.Kind == previous.Chain.Kind, "the kind of chain has changed"),
	)
}

func (r *rules) checkSettings() error {
	return cmp.Or(
		check(len(r.link.Document) <= 256<<10, "the document is too large"),
		check(clusterNameForm.MatchString(r.ClusterName), "the name is not valid"),
		within("the number of members", len(r.Members), 1, 200),
		within("threshold", r.Threshold, 1, uint32(len(r.Members))),
		within("dissent", r.Dissent, 1, pb.DissentPolicy_DISSENT_POLICY_OUTVOTE),
		within("silence", r.Silence, 1, pb.SilencePolicy_SILENCE_POLICY_BAN),
		within("vote_timeout_ms", r.VoteTimeoutMs, 100, 86_400_000),
		within("settle_window_ms", r.SettleWindowMs, 0, 60_000),
		within("clock_skew_ms", r.ClockSkewMs, 100, 300_000),
		check(r.FirstProtocol == 0 || r.FirstProtocol >= 9, "first_protocol must be absent or at least 9"),
	)
}

func (r *rules) readMembers(kind chainKind) error {
	keys, last := map[string]bool{}, ""
	for _, signed := range r.Members {
		member := &pb.MemberRecord{}
		if err := decode(signed.Record, member); err != nil {
			return err
		}
		if err := cmp.Or(check(member.NodeId > last, "it is out of order"), r.readMember(member, signed, kind)); err != nil {
			return fmt.Errorf("member %q: %w", member.NodeId, err)
		}
		for _, key := range [][]byte{member.VoteKey, member.NodeKey} {
			if keys[string(key)] {
				return fmt.Errorf("a key of %s occurs twice", member.NodeId)
			}
			keys[string(key)] = true
		}
		last, r.members[member.NodeId] = member.NodeId, member
	}
	return nil
}

func (r *rules) readMember(member *pb.MemberRecord, signed *pb.SignedMemberRecord, kind chainKind) error {
	message := tagged("member", signed.Record)
	switch {
	case !nodeIDForm.MatchString(member.NodeId):
		return errors.New("its name is not valid")
	case member.ClusterName != r.ClusterName:
		return errors.New("it belongs to another cluster")
	case !isSoundKey(member.Scheme, member.VoteKey) || !isSoundKey(member.Scheme, member.NodeKey):
		return errors.New("a key is weak or malformed")
	case !verifies(member.VoteKey, message, signed.VoteSignature) || !verifies(member.NodeKey, message, signed.NodeSignature):
		return errors.New("a key has not signed its record")
	case kind.chainKey != nil:
		if contains(r.chainAddresses, member.ChainAddress) {
			return errors.New("it has the chain key of another member")
		}
		key := kind.chainKey(member.ChainAddress, message, signed.ChainSignature)
		r.chainAddresses, r.chainKeys = append(r.chainAddresses, member.ChainAddress), append(r.chainKeys, key)
		return check(key != nil, "the chain key has not signed its record")
	}
	return check(len(member.ChainAddress) == 0 && len(signed.ChainSignature) == 0, "it has a chain key")
}
