// Package quorate votes, makes requests and follows events through one trustee's node.
//
// The package proof verifies decisions offline, and the package evm builds payments and calls.
package quorate

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// Client is a client of one trustee's node. It is safe for concurrent use.
//
// Every method repeats its call after a temporary failure, until the context ends. A context
// without a deadline gets 30 seconds, except in [Client.Watch]. A failed call returns an [*Error].
type Client struct {
	conn     *grpc.ClientConn
	votes    pb.VoteServiceClient
	requests pb.RequestServiceClient
}

// NewClientFromEnv calls [NewClient] with [ConfigFromEnv].
func NewClientFromEnv(options ...grpc.DialOption) (*Client, error) {
	config, err := ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return NewClient(config, options...)
}

// NewClient checks the TLS files, which each connection reads again. The first call connects.
func NewClient(config Config, options ...grpc.DialOption) (*Client, error) {
	config, err := config.checked()
	if err != nil {
		return nil, err
	}
	if config.ClusterID != "" {
		options = append([]grpc.DialOption{grpc.WithPerRPCCredentials(expectedCluster(config.ClusterID))}, options...)
	}
	files, err := newFileCredentials(config)
	if err != nil {
		return nil, err
	}
	var addresses []resolver.Address
	for endpoint := range strings.SplitSeq(config.Endpoint, ",") {
		endpoint = strings.TrimSpace(endpoint)
		if _, _, err := net.SplitHostPort(endpoint); err != nil || strings.Contains(endpoint, "/") {
			return nil, fmt.Errorf("%w: write the endpoint %q as host:port", ErrConfig, endpoint)
		}
		addresses = append(addresses, resolver.Address{Addr: endpoint, ServerName: endpoint})
	}
	node := manual.NewBuilderWithScheme("quorate")
	node.InitialState(resolver.State{Addresses: addresses})
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay, reconnect.MaxDelay = firstPause, longestPause
	conn, err := grpc.NewClient("quorate:///node", append([]grpc.DialOption{
		grpc.WithResolvers(node),
		grpc.WithTransportCredentials(files),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 10 * time.Second}),
		// Pings reveal a connection that has broken silently, on which a watch would wait forever.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}),
	}, options...)...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return &Client{conn, pb.NewVoteServiceClient(conn), pb.NewRequestServiceClient(conn)}, nil
}

// expectedCluster adds a cluster id to the metadata of every call on a connection.
type expectedCluster string

func (id expectedCluster) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"quorate-cluster-id": string(id)}, nil
}

func (expectedCluster) RequireTransportSecurity() bool { return false }

// Close closes the connection, and ends the calls that are in progress.
func (c *Client) Close() error { return c.conn.Close() }

// Conn returns the connection, for the stubs in quoratev1 that have no method here.
func (c *Client) Conn() grpc.ClientConnInterface { return c.conn }

// Status returns one ballot, which for a request is only its first try. See [Client.Outcome].
func (c *Client) Status(ctx context.Context, txID string) (*pb.Ballot, error) {
	answer, err := call(ctx, c, c.votes.Status, &pb.StatusRequest{TxId: txID})
	return answer.GetBallot(), err
}

// Rules returns the rules in force, as the node reports them.
func (c *Client) Rules(ctx context.Context) (*pb.GetRulesResponse, error) {
	return call(ctx, c, c.votes.GetRules, &pb.GetRulesRequest{})
}
