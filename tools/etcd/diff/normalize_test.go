//go:build linux

package diff

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// normalize removes the parts of a response that the API leaves unspecified. Everything else must be equal.
func (t *session) normalize(request, response proto.Message) {
	if m, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok && m.GetHeader() != nil {
		h := m.GetHeader()
		h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0
	}
	switch r := response.(type) {
	case *pb.RangeResponse:
		if q, ok := request.(*pb.RangeRequest); ok {
			t.normalizeRange(q, r)
		}
	case *pb.TxnResponse:
		t.normalizeTxn(request.(*pb.TxnRequest), r)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(r.Keys, bytes.Compare)
		if r.TTL > 0 && r.TTL <= r.GrantedTTL && r.TTL > r.GrantedTTL-1800 {
			r.TTL = 1 // The remaining time depends on when the call was made.
		}
	}
}

func (t *session) normalizeTxn(q *pb.TxnRequest, r *pb.TxnResponse) {
	ops := q.Failure
	if r.Succeeded {
		ops = q.Success
	}
	for i, x := range r.Responses[:min(len(ops), len(r.Responses))] {
		switch {
		case x.GetResponseRange() != nil && ops[i].GetRequestRange() != nil:
			t.normalize(ops[i].GetRequestRange(), x.GetResponseRange())
		case x.GetResponsePut() != nil:
			t.normalize(nil, x.GetResponsePut())
		case x.GetResponseDeleteRange() != nil:
			t.normalize(nil, x.GetResponseDeleteRange())
		case x.GetResponseTxn() != nil && ops[i].GetRequestTxn() != nil:
			t.normalizeTxn(ops[i].GetRequestTxn(), x.GetResponseTxn())
		}
	}
}

func (t *session) normalizeRange(q *pb.RangeRequest, r *pb.RangeResponse) {
	if q.KeysOnly && !t.strict {
		for _, kv := range r.Kvs {
			kv.Lease = 0 // Releases of etcd differ in this.
		}
	}
	if q.SortTarget == pb.RangeRequest_KEY {
		return
	}
	// Ties have no order, and a limit may cut the last run of ties anywhere.
	for from := 0; from < len(r.Kvs); {
		by, to := sortField(q.SortTarget, r.Kvs[from]), from+1
		for to < len(r.Kvs) && proto.Equal(by, sortField(q.SortTarget, r.Kvs[to])) {
			to++
		}
		slices.SortFunc(r.Kvs[from:to], func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		for ; from < to; from++ {
			if r.More && to == len(r.Kvs) {
				r.Kvs[from] = by
			}
		}
	}
}

func sortField(target pb.RangeRequest_SortTarget, kv *mvccpb.KeyValue) *mvccpb.KeyValue {
	switch target {
	case pb.RangeRequest_VERSION:
		return &mvccpb.KeyValue{Version: kv.Version}
	case pb.RangeRequest_CREATE:
		return &mvccpb.KeyValue{CreateRevision: kv.CreateRevision}
	case pb.RangeRequest_MOD:
		return &mvccpb.KeyValue{ModRevision: kv.ModRevision}
	}
	return &mvccpb.KeyValue{Value: kv.Value}
}
