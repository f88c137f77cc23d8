//go:build !quick

package etcdproxy

import (
	"context"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestAHashCoversAllPagesOfItsRevisionAtEveryProxy(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, ctx := l.start(), t.Context()
		here, there := pb.NewMaintenanceClient(p.conn), pb.NewMaintenanceClient(l.start().conn)
		p.put("a", strings.Repeat("x", 1<<20)) // This fills the first page.
		revision := p.put("b", "old")
		before := must(here.Hash(ctx, &pb.HashRequest{}))(t).Hash
		p.put("b", "new")
		if r := must(here.HashKV(ctx, &pb.HashKVRequest{}))(t); r.Hash == before || r.HashRevision != revision+1 {
			t.Errorf("got %v, want a new hash at revision %d", r, revision+1)
		}
		if r := must(there.HashKV(ctx, &pb.HashKVRequest{Revision: revision}))(t); r.Hash != before {
			t.Errorf("got %v, want the hash %d", r, before)
		}
		must(p.Compact(ctx, &pb.CompactionRequest{Revision: revision}))(t)
		r := must(there.HashKV(ctx, &pb.HashKVRequest{Revision: revision}))(t)
		if r.Hash != before || r.HashRevision != revision || r.CompactRevision != revision {
			t.Errorf("got %v, want the hash %d at the compacted revision %d", r, before, revision)
		}
		for revision, text := range map[int64]string{revision - 1: "compacted", revision + 2: "future"} {
			wantError(t, errorOf(here.HashKV(ctx, &pb.HashKVRequest{Revision: revision})), codes.OutOfRange, text)
		}
	})
}

func TestAHashCoversTheHistoryUntilItIsCompacted(t *testing.T) {
	withKeys(t, 1, func(t *testing.T, l *lab) {
		p, ctx := l.start(), t.Context()
		hash := func() uint32 { return must(pb.NewMaintenanceClient(p.conn).HashKV(ctx, &pb.HashKVRequest{}))(t).Hash }
		empty, revision := hash(), p.put("a", "brief")
		must(p.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("a")}))(t)
		if hash() == empty {
			t.Error("the hash ignores the history")
		}
		must(p.Compact(ctx, &pb.CompactionRequest{Revision: revision + 1}))(t)
		if hash() != empty {
			t.Error("the hash covers compacted history")
		}
	})
}

// A readHook is a context that calls a function before each operation that the store sends.
type readHook struct {
	context.Context //nolint:containedctx // it is a context itself
	before          func()
}

func (h readHook) Value(key any) any {
	if key == (oldestAllowed{}) {
		h.before()
	}
	return h.Context.Value(key)
}

func TestAHashStartsAgainIfItsHistoryIsDiscardedMeanwhile(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3"), t: t}
		p, hasher, ctx := must(l.tryStart(Options{Strict: true}))(t), &proxy{store: l.store()}, t.Context()
		must(p.Compact(ctx, &pb.CompactionRequest{Revision: p.put("k", "1")}))(t)
		p.put("k", "2")
		revision, reads := p.put("k", "3"), 0
		got := must(hasher.HashKV(readHook{ctx, func() {
			if reads++; reads == 3 { // The status and the pairs have been read, but not the events.
				must(p.Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: true}))(t)
			}
		}}, nil))(t)
		if want := must(hasher.HashKV(ctx, nil))(t); got.Hash != want.Hash || got.CompactRevision != revision {
			t.Errorf("got %v, want %v, compacted at revision %d", got, want, revision)
		}
	})
}
