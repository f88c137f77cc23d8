//go:build linux

package mixed

import (
	"context"
	"maps"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// A store writes the keys below one prefix, and keeps a model of the pairs and events that etcd would then report.
type store struct {
	ctx    context.Context
	t      *testing.T
	client *clientv3.Client
	prefix string
	pairs  map[string]pair
	events []event // events holds the changes that the watch has yet to report.
}

// A pair is a comparable form of etcd's KeyValue.
type pair struct {
	key, value                  string
	create, mod, version, lease int64
}

type event struct {
	kind     mvccpb.Event_EventType
	now, was pair
}

func pairOf(kv *mvccpb.KeyValue) pair {
	return pair{
		key: string(kv.GetKey()), value: string(kv.GetValue()),
		create: kv.GetCreateRevision(), mod: kv.GetModRevision(), version: kv.GetVersion(), lease: kv.GetLease(),
	}
}

func newStore(ctx context.Context, t *testing.T, client *clientv3.Client, prefix string) *store {
	return &store{ctx: ctx, t: t, client: client, prefix: prefix, pairs: map[string]pair{}}
}

func (s *store) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *store) grant(ttl int64) clientv3.LeaseID {
	r, err := s.client.Grant(s.ctx, ttl)
	s.must(err)
	return r.ID
}

// put takes keys and values in turn, and writes them in transactions of up to 128 keys, which is the limit.
func (s *store) put(lease clientv3.LeaseID, keysAndValues ...string) {
	for chunk := range slices.Chunk(keysAndValues, 2*128) {
		var puts []clientv3.Op
		for kv := range slices.Chunk(chunk, 2) {
			puts = append(puts, clientv3.OpPut(s.prefix+kv[0], kv[1], clientv3.WithLease(lease)))
		}
		r, err := s.client.Txn(s.ctx).Then(puts...).Commit()
		s.must(err)
		for kv := range slices.Chunk(chunk, 2) {
			s.recordPut(r.Header.Revision, s.prefix+kv[0], kv[1], lease)
		}
	}
}

func (s *store) get(options ...clientv3.OpOption) *clientv3.GetResponse {
	s.t.Helper()
	r, err := s.client.Get(s.ctx, s.prefix, append(options, clientv3.WithPrefix())...)
	s.must(err)
	return r
}

// watch returns the events of all later changes.
func (s *store) watch() clientv3.WatchChan {
	s.events = nil
	next := s.get(clientv3.WithCountOnly()).Header.Revision + 1
	return s.client.Watch(s.ctx, s.prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(next))
}

func (s *store) recordPut(revision int64, key, value string, lease clientv3.LeaseID) {
	was, exists := s.pairs[key]
	now := pair{key: key, value: value, create: revision, mod: revision, version: was.version + 1, lease: int64(lease)}
	if exists {
		now.create = was.create
	}
	s.pairs[key] = now
	s.events = append(s.events, event{mvccpb.PUT, now, was})
}

// recordDeletion records that all keys were deleted.
func (s *store) recordDeletion(revision int64) {
	for _, was := range s.all() {
		s.events = append(s.events, event{mvccpb.DELETE, pair{key: was.key, mod: revision}, was})
	}
	clear(s.pairs)
}

// all returns the model's pairs in the order of their keys.
func (s *store) all() (pairs []pair) {
	for _, key := range slices.Sorted(maps.Keys(s.pairs)) {
		pairs = append(pairs, s.pairs[key])
	}
	return pairs
}

func (s *store) expect(name string, got []*mvccpb.KeyValue, want []pair) {
	s.t.Helper()
	if len(got) != len(want) {
		s.t.Errorf("%s: got %d pairs, want %d", name, len(got), len(want))
		return
	}
	for i, kv := range got {
		if pairOf(kv) != want[i] {
			s.t.Errorf("%s: pair %d is %+v, want %+v", name, i, pairOf(kv), want[i])
			return
		}
	}
}

// expectEvents waits until the watch has reported all changes so far.
func (s *store) expectEvents(watch clientv3.WatchChan) {
	s.t.Helper()
	for len(s.events) > 0 {
		r, open := <-watch
		if !open || r.Err() != nil {
			s.t.Fatalf("the watch ended (%v) before the event %+v", r.Err(), s.events[0])
		}
		if len(r.Events) > len(s.events) {
			s.t.Fatalf("the watch reported %d events, but only %d were left", len(r.Events), len(s.events))
		}
		for i, e := range r.Events {
			if got := (event{e.Type, pairOf(e.Kv), pairOf(e.PrevKv)}); got != s.events[i] {
				s.t.Fatalf("the watch reported %+v, want %+v", got, s.events[i])
			}
		}
		s.events = s.events[len(r.Events):]
	}
}
