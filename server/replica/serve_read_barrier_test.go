package replica_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// An entrance is one way to read.
type entrance func(ctx context.Context, op []byte) ([]byte, error)

// entrancesOfReader grants a key that may only query, and returns all the ways in which it can read.
func (l *epochLab) entrancesOfReader() map[string]entrance {
	check := func(err error) {
		if err != nil {
			l.t.Fatal(err)
		}
	}

	public, key, err := ed25519.GenerateKey(nil)
	check(err)
	admin := l.client()
	defer admin.Close()
	_, err = admin.Grant(l.t.Context(), pbftclient.Grant{
		Name: "reader", Key: [ed25519.PublicKeySize]byte(public), Rights: request.RightQuery, IDs: 4,
	})
	check(err)

	o := pbftclient.FromConfig(l.present)
	o.Key, o.ClientID = key, "reader"
	c, err := pbftclient.New(o)
	check(err)
	l.t.Cleanup(func() { _ = c.Close() })

	// TryRead may give up on a changing value, unless the client has learnt that it could not order the read instead.
	if _, err := c.Submit(l.t.Context(), []byte("put k x")); !request.Lacks(err, request.RightSubmit) {
		l.t.Fatalf("the reader's write ended with %v, want a refusal", err)
	}

	all := map[string]entrance{
		"Read": func(ctx context.Context, op []byte) ([]byte, error) {
			r, err := c.Read(ctx, op)
			return r.Value, err
		},
		"TryRead": func(ctx context.Context, op []byte) ([]byte, error) {
			r, _, err := c.TryRead(ctx, op)
			return r.Value, err
		},
	}

	dialer := membership.Dialer{Key: key, Name: "reader", Options: wire.DialOptions(1 << 20)}
	for _, i := range []int{1, 2} {
		node := l.present.Nodes[i]
		link, err := dialer.Dial(membership.Endpoint{Index: i, Key: node.Key, Addrs: []string{node.Addr()}})
		check(err)
		l.t.Cleanup(func() { _ = link.Close() })

		for _, prove := range []bool{false, true} {
			all[fmt.Sprintf("replica %d with prove=%t", i, prove)] = func(ctx context.Context, op []byte) ([]byte, error) {
				in := &pbftv1.ReadRequest{Op: op, Prove: &prove, Nonce: make([]byte, signedanswer.NonceSize)}
				out, err := pbftv1.NewReadServiceClient(link).Read(ctx, in)
				return out.GetResult(), err
			}
		}
	}
	return all
}

// raiseFloor makes the primary send replica 1 a proposal at the end of the window.
func (l *epochLab) raiseFloor() {
	header := message.Header{N: l.info(1).LowWatermark + 500, WallUS: time.Now().UnixMicro()}
	l.replicas[0].Lie(1, &message.PrePrepare{Batch: message.NewBatch(l.file.ClusterID, header, nil)})
	time.Sleep(50 * time.Millisecond)
}

// readBesideLiar reads at every entrance while the primary answers no reads, and a backup's floor is out of reach. The
// value is written again after every pause.
func readBesideLiar(t *testing.T, rounds int, pause time.Duration) {
	l := newEpochLab(t, "rules_version: 5\n")
	l.app = func(i int) statemachine.StateMachine {
		if i == 0 {
			return struct{ statemachine.StateMachine }{kv.New()} // This hides the method that answers reads.
		}
		return nil
	}
	l.start(0, 1, 2, 3)
	l.awaitVotes(0, 0, 1, 2, 3)
	entrances := l.entrancesOfReader()

	writer := l.client()
	defer writer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var writes sync.WaitGroup
	defer writes.Wait()
	defer cancel()

	var answered atomic.Int64
	write := func() {
		if _, err := writer.Submit(ctx, fmt.Appendf(nil, "put k %06d", answered.Load()+1)); err == nil {
			answered.Add(1)
		}
	}
	write()
	writes.Go(func() { wait.Every(ctx, pause, write) })

	for range rounds {
		for name, read := range entrances {
			l.raiseFloor()
			least := fmt.Sprintf("%06d", answered.Load())
			if got, err := read(ctx, []byte("get k")); err != nil || len(got) != len(least) || string(got) < least {
				t.Fatalf("%s: got %q and %v, want at least %s", name, got, err, least)
			}
		}
	}
	if view := l.info(1).View; view != 0 {
		t.Errorf("the liar was replaced, so the reads have not been tested beside it (view %d)", view)
	}
}

func TestAKeyThatMayOnlyQueryReadsBesideALyingPrimary(t *testing.T) {
	simulate(t, func(t *testing.T) { readBesideLiar(t, 2, time.Hour) })
}

func TestAKeyThatMayOnlyQueryReadsAChangingValueBesideALyingPrimary(t *testing.T) {
	longtest.Slow(t)
	for _, pause := range []time.Duration{20 * time.Millisecond, 130 * time.Millisecond} {
		t.Run(pause.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T) { readBesideLiar(t, 4, pause) })
		})
	}
}
