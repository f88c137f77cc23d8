//go:build !quick

package liar_test

import (
	"context"
	"flag"
	"io"
	"log/slog"
	"net"
	"os"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/replica"
)

// This file and truth_test.go are also built alone against the latest release, which gives a replica of that release
// the trials' application. They may therefore use nothing else of this package, and no internal one.

var (
	serveFile   = flag.String("serve.config", "", "the configuration of the replica to run")
	serveIndex  = flag.Int("serve.index", 0, "its index")
	serveKey    = flag.String("serve.key", "", "its key file")
	servePublic = flag.String("serve.public", "", "the address of its public port")
	servePeer   = flag.String("serve.peer", "", "the address of its peer port")
)

// TestRunOneReplica is not a test by itself. It runs a replica for a trial in another process, until its input ends.
func TestRunOneReplica(t *testing.T) {
	if *serveFile == "" {
		t.Skip("only a trial between sites runs this")
	}

	cfg, err := config.Load(*serveFile)
	if err != nil {
		t.Fatal(err)
	}
	listen := func(addr string) net.Listener {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		return ln
	}

	r, err := replica.New(replica.Options{
		Config: cfg, Index: *serveIndex, StateMachine: application(cfg, new(register)), KeyFile: *serveKey,
		PublicListener: listen(*servePublic), PeerListener: listen(*servePeer),
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer stop()
		_, _ = io.Copy(io.Discard, os.Stdin) // An error also means that the trial has ended.
	}()
	if err := r.Run(ctx); err != nil {
		t.Fatal(err)
	}
}
