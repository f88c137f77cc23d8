package etcdproxy

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func (l *lab) clientBytes() (total int) {
	for _, port := range l.ClientTraffic() {
		total += port.In + port.Out
	}
	return total
}

// withoutValues returns the keys of a range that is read with its values, and makes q ask only for them.
func withoutValues(t *testing.T, p *running, q *pb.RangeRequest) *pb.RangeResponse {
	want := must(p.Range(t.Context(), q))(t)
	for _, kv := range want.Kvs {
		kv.Value = nil
	}
	q.KeysOnly = true
	return want
}

func TestSortingKeysByValueLeavesTheValuesOnTheReplicas(t *testing.T) {
	longtest.Slow(t)
	const keys = 300
	random, long := rand.New(rand.NewPCG(1, 2)), bytes.Repeat([]byte{0x80}, 16<<10)
	changed := func(length, at int) []byte {
		value := bytes.Clone(long)
		value[at] += byte(random.IntN(3) - 1)
		return value[:length]
	}
	for _, c := range []struct {
		name   string
		perKey int
		value  func() []byte
	}{
		{"distinct", 60, func() []byte { return fmt.Appendf(nil, "%d%s", random.Int64(), long) }},
		{"equal", 100, func() []byte { return long }},
		{"header", 120, func() []byte { return fmt.Appendf(nil, "%s%d", long, random.Int64()) }},
		{"short", 500, func() []byte { return changed(random.IntN(40), random.IntN(40)) }},
		{"staggered", 1500, func() []byte { return changed(len(long)-random.IntN(2), random.IntN(len(long))) }},
	} {
		testport.Simulate(t, func(t *testing.T) {
			l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3"), t: t}
			p := must(l.tryStart(Options{}))(t)
			for i := range keys {
				p.put(fmt.Sprint("k", i), string(c.value()))
			}
			past := sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, 0)
			past.Revision, past.MinModRevision, past.Serializable = keys-10, 10, true
			for _, q := range []*pb.RangeRequest{
				past, sorted(pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, 0),
				sorted(pb.RangeRequest_VALUE, pb.RangeRequest_NONE, keys-10),
				sorted(pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND, maxRankedKeys+1),
			} {
				want, before := withoutValues(t, p, q), l.clientBytes()
				if got := must(p.Range(t.Context(), q))(t); !proto.Equal(got, want) {
					t.Errorf("with %s values, %v has a wrong result", c.name, q)
				}
				if got := (l.clientBytes() - before) / keys; got > c.perKey {
					t.Errorf("with %s values, %v transferred %d bytes per key, want at most %d", c.name, q, got, c.perKey)
				}
			}
			checkSortBetweenWrites(t, p, c.value())
		})
	}
}

func checkSortBetweenWrites(t *testing.T, p *running, value []byte) {
	steps := []*pb.RequestOp{putOp("k1"), putOp("k2")}
	steps[0].GetRequestPut().Value = value
	for _, keysOnly := range []bool{false, true, true} {
		q := sorted(pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, 0)
		q.KeysOnly = keysOnly
		steps = slices.Insert(steps, 1, &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}})
	}
	r := must(p.Txn(t.Context(), &pb.TxnRequest{Success: steps}))(t).Responses
	for _, kv := range r[3].GetResponseRange().Kvs {
		kv.Value = nil
	}
	if !proto.Equal(r[1], r[3]) || !proto.Equal(r[2], r[3]) {
		t.Error("inside a transaction, the keys alone are in another order than the pairs")
	}
}

func TestTiesAreBrokenAcrossPagesAndSamples(t *testing.T) {
	longtest.Slow(t)
	withManyKeys(t, func(t *testing.T, l *lab, p *running) {
		for _, limit := range []int64{0, maxRankedKeys + 1} {
			q := sorted(pb.RangeRequest_VALUE, pb.RangeRequest_ASCEND, limit)
			want, before := withoutValues(t, p, q), l.clientBytes()
			got := must(p.Range(t.Context(), q))(t)
			if perKey := (l.clientBytes() - before) / len(want.Kvs); !proto.Equal(got, want) || perKey > 70 {
				t.Errorf("%v has a wrong result, or transferred too much, at %d bytes per key", q, perKey)
			}
		}
	})
}
