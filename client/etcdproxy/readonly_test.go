//go:build !quick

package etcdproxy

import (
	"crypto/ed25519"
	"testing"
	"time"

	"go.etcd.io/bbolt"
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

func TestAReadOnlyKeyLooksUpLeasesAndSavesASnapshot(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		writer, ctx := l.start(), t.Context()
		must(writer.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 7, TTL: 60}))(t)
		must(writer.Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: 7}))(t)
		l.name = "reader"
		_, l.key, _ = ed25519.GenerateKey(nil)
		l.grant(request.RightRead, 1)
		reader := must(l.tryStart(Options{ReadOnly: true}))(t)
		time.Sleep(10250 * time.Millisecond)
		before := l.Status(0).GetLastExecuted()
		for _, p := range []*running{writer, reader} {
			r := must(p.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true}))(t)
			list := must(p.LeaseLeases(ctx, &pb.LeaseLeasesRequest{}))(t)
			if r.TTL != 49 || len(r.Keys) != 1 || len(list.Leases) != 1 {
				t.Errorf("got %v and %v, want one lease with one key and 49 seconds", r, list)
			}
			p.viewSnapshot(func(tx *bbolt.Tx) {
				if got := tx.Bucket([]byte("lease")).Stats().KeyN; got != 1 {
					t.Errorf("the snapshot has %d leases, want 1", got)
				}
			})
		}
		if after := l.Status(0).GetLastExecuted(); after != before {
			t.Errorf("the calls added %d batches", after-before)
		}
	})
}
