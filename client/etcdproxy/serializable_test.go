//go:build !quick

package etcdproxy

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestASerializableTransactionComparesALargeRangeWithoutAQuorum(t *testing.T) {
	longtest.Slow(t)
	withManyKeys(t, func(t *testing.T, l *lab, p *running) {
		p.put("kz", "")
		for _, i := range []int{2, 3} { // Silence takes longer to notice than a closed connection.
			testport.Shape(t, l.Addr(i), testport.Link{Delay: time.Minute})
			l.StopReplica(i)
		}
		ctx, cancel := context.WithTimeout(t.Context(), request.LongReadTime/2)
		defer cancel()
		q := reading(&pb.RangeRequest{Key: []byte("k"), Serializable: true})
		q.Compare = []*pb.Compare{{Key: []byte("k"), Target: pb.Compare_VALUE, Result: pb.Compare_GREATER}}
		for end, want := range map[string]bool{"kz": true, "l": false} {
			q.Compare[0].RangeEnd = []byte(end)
			if r := must(p.Txn(ctx, q))(t); r.Succeeded != want {
				t.Errorf("up to %q, got %v, want the outcome %t", end, r, want)
			}
		}
	})
}

func TestALaterStepOfASerializableReadRefusesAnEarlierState(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		revision, s := l.start().put("k", "v"), l.store()
		for oldest, want := range map[int64]bool{revision: true, revision + 1: false} {
			ctx := notBefore(s.staleIf(t.Context(), true), oldest)
			if r := s.readSerializable(ctx, statusOp); (r != nil) != want {
				t.Errorf("a read from revision %d on returned %v", oldest, r)
			}
		}
		if s.readSerializable(notBefore(t.Context(), revision), statusOp) != nil {
			t.Error("a linearizable read became serializable")
		}
	})
}

func TestAWatchThatIsCreatedAsTheQuorumIsLostStartsOnceThatIsNoticed(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p := l.start()
		p.put("k", "v")
		l.StopReplica(2)
		l.StopReplica(3)
		ctx, cancel := context.WithTimeout(t.Context(), minTimeout/2)
		defer cancel()
		wantRevisions(t, p.watch(ctx, &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1}), 2, 2)
	})
}

func TestALargeSerializableRequestNeedsNoQuorum(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p := l.start()
		p.put("k", "v")
		l.StopReplica(2)
		l.StopReplica(3)

		for _, size := range []int{1, 2 * mediumWrite} {
			q := reading(&pb.RangeRequest{Key: []byte("k"), Serializable: true})
			q.Compare = []*pb.Compare{{
				Key:         []byte("k"),
				Target:      pb.Compare_VALUE,
				Result:      pb.Compare_NOT_EQUAL,
				TargetUnion: &pb.Compare_Value{Value: make([]byte, size)},
			}}
			if r, err := p.Txn(t.Context(), q); err != nil || !r.Succeeded {
				t.Errorf("a comparison with %d bytes returned %v and the error %v, want success", size, r, err)
			}
		}
	})
}
