package quorate

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/quorate/quorate/sdk/go/internal/ids"
	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// SignVote signs a vote with a key that the node does not hold. Pass the result to [Client.Vote]
// or [Client.VoteMany] without delay. The signer gets the whole message, as Ed25519 requires. For a
// hybrid key it returns the Ed25519 signature followed by the ML-DSA-87 signature.
//
// Never sign two choices for one transaction, because the two signatures get the trustee banned.
// SignVote can refuse a second choice only if the ballot already shows the first.
func (c *Client) SignVote(ctx context.Context, vote Vote, signer crypto.Signer, clusterID string) (Vote, error) {
	pinned, err := ids.ParseClusterID(clusterID)
	if err != nil {
		return Vote{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	rules, err := c.Rules(ctx)
	if err != nil {
		return Vote{}, err
	}
	if !bytes.Equal(rules.ClusterId, pinned) {
		return Vote{}, &Error{Reason: ErrWrongCluster, Message: fmt.Sprintf("the node is in cluster %x", rules.ClusterId)}
	}
	digest := rules.RulesDigest
	ballot, err := c.Status(ctx, vote.txID)
	if err == nil {
		digest = ballot.GetRules().GetDigest() // A ballot keeps the rules under which it was opened.
	} else if !errors.Is(err, ErrUnknownTransaction) {
		return Vote{}, err
	}
	for _, own := range ballot.GetTrustees() {
		if own.NodeId == rules.NodeId && own.Choice != nil && !proto.Equal(own.Choice, vote.choice) {
			return Vote{}, &Error{Reason: ErrSecondChoice, Message: own.NodeId + " voted differently on " + vote.txID}
		}
	}
	statement, err := proto.Marshal(&pb.VoteStatement{
		ClusterId:   pinned,
		RulesDigest: digest,
		TxId:        vote.txID,
		NodeId:      rules.NodeId,
		Choice:      vote.choice,
		TimeMs:      uint64(time.Now().UnixMilli()),
	})
	if err != nil {
		return Vote{}, err
	}
	signature, err := signer.Sign(rand.Reader, append([]byte("quorate.vote.v1\x00"), statement...), crypto.Hash(0))
	if err != nil {
		return Vote{}, fmt.Errorf("quorate: cannot sign the vote: %w", err)
	}
	vote.signed = &pb.SignedStatement{Statement: statement, Signature: signature}
	return vote, nil
}

// LoadVoteKey reads an Ed25519 key file from `quorate keygen`.
func LoadVoteKey(path string) (ed25519.PrivateKey, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	block, rest := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%w: %s has no private key in PEM format", ErrConfig, path)
	}
	if second, _ := pem.Decode(rest); second != nil {
		return nil, fmt.Errorf("%w: %s is a hybrid key, which needs a signer of your own", ErrConfig, path)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, ok := parsed.(ed25519.PrivateKey)
	if err != nil || !ok {
		return nil, fmt.Errorf("%w: %s is not an unencrypted Ed25519 key", ErrConfig, path)
	}
	return key, nil
}
