package etcdproxy

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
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
