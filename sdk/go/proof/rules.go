package proof

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"

	"google.golang.org/protobuf/proto"
	"lukechampine.com/blake3"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

var (
	clusterNameForm = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)
	nodeIDForm      = regexp.MustCompile(`^[a-z0-9_-]{1,63}$`)
	symbolForm      = regexp.MustCompile(`^[A-Z]{1,8}$`)
	balanceForm     = regexp.MustCompile(`^(0|[1-9][0-9]{0,35})$`)
)

// rules is the validated document of one epoch.
type rules struct {
	pb.RulesDocument
	link              *pb.RulesLink
	digest, clusterID []byte
	members           map[string]*pb.MemberRecord

	// These are set on Ethereum. The handover is the payload that gave the Safe to these owners.
	safe     *safe
	owners   [][]byte
	handover []byte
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
	if err := cmp.Or(r.checkSettings(), r.readChain()); err != nil {
		return nil, err
	}
	if err := r.readMembers(); err != nil {
		return nil, err
	}
	if previous != nil {
		return r, r.follow(previous)
	}
	if r.Epoch != 1 || len(r.Predecessor) > 0 {
		return nil, errors.New("the first document is not a genesis")
	}
	r.clusterID = r.digest
	if r.safe != nil {
		return r, r.safe.checkAccount(&r.RulesDocument, r.owners)
	}
	return r, nil
}

// payload returns the bytes that are sent to the chain for a decided value.
func (r *rules) payload(txID string, value *pb.Choice) ([]byte, error) {
	if r.safe != nil {
		return r.safe.payload(txID, value)
	}
	return proto.Marshal(&pb.Payload{ClusterId: r.clusterID, TxId: txID, Destination: r.Chain.Destination, Value: value})
}

func (r *rules) follow(previous *rules) error {
	r.clusterID = previous.clusterID
	if r.safe != nil {
		if r.Chain.ChainId != previous.Chain.ChainId || r.Chain.Account != previous.Chain.Account {
			return errors.New("the chain or the account has changed")
		}
		calls, owners := r.safe.handover(previous.owners, r.owners, r.Threshold)
		r.owners, r.handover = owners, append(marker(fmt.Sprint("rules:", r.Epoch), r.digest), calls...)
	}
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

func checkAssets(chain *pb.ChainTarget) error {
	assets, seen := chain.GetLedgerAssets(), map[string]bool{}
	err := within("the number of assets", len(assets), 0, 16)
	for _, asset := range assets {
		err = cmp.Or(
			err,
			check(chain.Kind == pb.ChainKind_CHAIN_KIND_LEDGER, "only the ledger has assets"),
			check(!seen[asset.Symbol], "an asset is named twice"),
			check(symbolForm.MatchString(asset.Symbol), "an asset's symbol is not valid"),
			check(balanceForm.MatchString(asset.Balance), "a balance is not valid"),
			within("decimals", asset.Decimals, 0, 18),
		)
		seen[asset.Symbol] = true
	}
	return err
}

func (r *rules) readChain() (err error) {
	chain := r.Chain
	if err = checkAssets(chain); err != nil {
		return err
	}
	switch chain.GetKind() {
	case pb.ChainKind_CHAIN_KIND_ETHEREUM:
		r.safe, err = newSafe(chain)
		return err
	case pb.ChainKind_CHAIN_KIND_LEDGER:
		err = within("confirmations", chain.Confirmations, 1, 1000)
	case pb.ChainKind_CHAIN_KIND_NONE:
		err = within("confirmations", chain.Confirmations, 0, 0)
	default:
		return errors.New("the kind of chain is unknown")
	}
	return cmp.Or(
		err,
		check(chain.Encoding == pb.PayloadEncoding_PAYLOAD_ENCODING_QUORATE_V1, "the encoding is not valid"),
		check(chain.CallGas == 0 && chain.Function == "", "the chain has settings of Ethereum"),
		within("the length of chain_id", len(chain.ChainId), 1, 64),
		within("the length of account", len(chain.Account), 1, 128),
		within("the length of destination", len(chain.Destination), 0, 128),
	)
}

func (r *rules) readMembers() error {
	keys, last := map[string]bool{}, ""
	for _, signed := range r.Members {
		member := &pb.MemberRecord{}
		if err := decode(signed.Record, member); err != nil {
			return err
		}
		if err := cmp.Or(check(member.NodeId > last, "it is out of order"), r.checkMember(member, signed)); err != nil {
			return fmt.Errorf("member %q: %w", member.NodeId, err)
		}
		for _, key := range [][]byte{member.VoteKey, member.NodeKey, member.ChainAddress} {
			if len(key) > 0 && keys[string(key)] {
				return fmt.Errorf("a key of %s occurs twice", member.NodeId)
			}
			keys[string(key)] = true
		}
		last, r.members[member.NodeId] = member.NodeId, member
		r.owners = append(r.owners, member.ChainAddress)
	}
	return nil
}

func (r *rules) checkMember(member *pb.MemberRecord, signed *pb.SignedMemberRecord) error {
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
	case r.safe != nil:
		return check(approves(member.ChainAddress, message, signed.ChainSignature), "the chain key has not signed its record")
	}
	return check(len(member.ChainAddress) == 0 && len(signed.ChainSignature) == 0, "it has a chain key")
}
