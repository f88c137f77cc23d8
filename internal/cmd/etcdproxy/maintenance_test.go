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
