// Package quoratetest runs a real cluster for tests.
package quoratetest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	quorate "github.com/quorate/quorate/sdk/go"
)

const patience = 2 * time.Minute

// Cluster is a running `quorate dev`, whose nodes are named node1, node2 and so on.
type Cluster struct {
	// ID is the cluster id in hexadecimal.
	ID string
	// Dir holds the cluster's files.
	Dir string

	contexts string
}

// Start runs `quorate dev` with these flags on free ports, until the test ends. The binary is
// $QUORATE_BIN, or else quorate on the path. Your contexts file is not changed.
func Start(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	// The path of t.TempDir can be too long for the cluster's control socket.
	home, err := os.MkdirTemp("", "quorate-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(home) })
	cluster := &Cluster{Dir: filepath.Join(home, "dev"), contexts: filepath.Join(home, "contexts.toml")}
	readyFile := filepath.Join(home, "ready.json")

	var log bytes.Buffer
	ctx, stop := context.WithCancel(context.Background())
	dev := cluster.command(ctx, append([]string{"--base-port", "0", "--ready-file", readyFile}, flags...))
	dev.Stdout, dev.Stderr = &log, &log
	ended := make(chan error, 1)
	go func() {
		ended <- dev.Run()
		close(ended)
	}()
	t.Cleanup(func() {
		stop()
		<-ended
	})
	defer time.AfterFunc(patience, stop).Stop()
	for {
		var ready struct {
			ID string `json:"cluster_id"`
		}
		if data, err := os.ReadFile(readyFile); err == nil && json.Unmarshal(data, &ready) == nil {
			cluster.ID = ready.ID
			return cluster
		}
		select {
		case err := <-ended:
			t.Fatalf("quorate dev did not start (QUORATE_BIN names the binary): %v\n%s", err, &log)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Config returns the settings for a client of this node.
func (c *Cluster) Config(t testing.TB, node string) quorate.Config {
	t.Helper()
	config, err := quorate.ConfigFromContext(node, c.contexts)
	if err != nil {
		t.Fatal(err)
	}
	return config
}

// Client returns a client of this node, which is closed when the test ends.
func (c *Cluster) Client(t testing.TB, node string) *quorate.Client {
	t.Helper()
	client, err := quorate.NewClient(c.Config(t, node))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// VoteKey returns the file with this trustee's vote key.
func (c *Cluster) VoteKey(node string) string {
	return filepath.Join(c.Dir, node, node+"-vote.key")
}

// Control runs a subcommand of `quorate dev`, as in Control(t, "kill", "node1").
func (c *Cluster) Control(t testing.TB, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if output, err := c.command(ctx, args).CombinedOutput(); err != nil {
		t.Fatalf("quorate dev %v: %v\n%s", args, err, output)
	}
}

func (c *Cluster) command(ctx context.Context, args []string) *exec.Cmd {
	args = slices.Concat([]string{"dev"}, args, []string{"--data-dir", c.Dir})
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("QUORATE_BIN"), "quorate"), args...)
	cmd.Env = append(os.Environ(), "QUORATE_CONFIG="+c.contexts)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = patience
	return cmd
}
