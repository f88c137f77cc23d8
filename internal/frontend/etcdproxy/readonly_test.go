package etcdproxy

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestAReadOnlyProxyNeedsNoRightToSubmit(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		revision := l.start().put("k", "v")
		l.grant(request.RightRead, 1)
		p := must(l.tryStart(Options{ReadOnly: true}))(t)
		if r := p.get("k"); string(r.Kvs[0].Value) != "v" {
			t.Errorf("got %v, want the value v", r)
		}
		w := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: revision})
		if r := must(w.Recv())(t); len(r.Events) != 1 {
			t.Errorf("got %v, want one event", r)
		}
	})
}
