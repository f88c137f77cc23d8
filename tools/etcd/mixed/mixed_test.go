//go:build linux

package mixed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pbft-go/pbft/tools/etcd/internal/cluster"
	harness "github.com/pbft-go/pbft/tools/internal/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestTheReleasedProxyWorksWithCurrentReplicas(t *testing.T) { testWithReleased(t, "pbft") }

func TestTheCurrentProxyWorksWithReleasedReplicas(t *testing.T) { testWithReleased(t, "pbftd") }

// testWithReleased takes one program from the release, and the other from the working tree.
func testWithReleased(t *testing.T, program string) {
	dir := os.Getenv("PBFT_RELEASE_BIN")
	if dir == "" {
		t.Skip("set PBFT_RELEASE_BIN to a directory with pbft and pbftd of the last release")
	}
	t.Parallel()
	released, err := harness.Source{Prebuilt: dir}.Programs(t.Context(), "", program)
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{Programs: released})
	c.Administer("space", "set", "/", "--write", "proxy", "--quota", "100MiB", "--compact")
	client := cluster.Client(t, c.StartProxy().Addr)
	for _, part := range []struct {
		name string
		run  func(*store)
	}{
		{"transactions", (*store).transactions},
		{"leases", (*store).leases},
		{"sorted ranges", (*store).sortedRanges},
		{"large deletion", (*store).largeDeletion},
	} {
		t.Run(part.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
			defer cancel()
			part.run(newStore(ctx, t, client, "/"+part.name+"/"))
		})
	}

	// These commands verify what the replicas send, so they fail if the two releases disagree on its form.
	backup := filepath.Join(t.TempDir(), "backup.pbft")
	c.Administer("backup", "--history", backup)
	c.Administer("backup", "verify", backup)
	c.Administer("audit")
	c.Administer("status")
}

func (s *store) transactions() {
	events := s.watch()
	s.put(0, "colour", "red")
	s.put(0, "colour", "amber")
	key := s.prefix + "colour"
	amber := s.pairs[key]
	update := func() *clientv3.TxnResponse {
		r, err := s.client.Txn(s.ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", amber.mod)).
			Then(clientv3.OpPut(key, "green", clientv3.WithPrevKV())).Else(clientv3.OpGet(key)).Commit()
		s.must(err)
		return r
	}
	r := update()
	if !r.Succeeded || pairOf(r.Responses[0].GetResponsePut().GetPrevKv()) != amber {
		s.t.Fatalf("the update returned %v, want success and the previous pair %v", r, amber)
	}
	s.recordPut(r.Header.Revision, key, "green", 0)
	if r = update(); r.Succeeded {
		s.t.Fatal("an update of an outdated revision succeeded")
	}
	s.expect("the failed update", r.Responses[0].GetResponseRange().GetKvs(), s.all())
	s.expect("the earlier revision", s.get(clientv3.WithRev(amber.mod)).Kvs, []pair{amber})
	s.expectEvents(events)
}

func (s *store) leases() {
	events := s.watch()
	lease := s.grant(3600)
	s.put(lease, "leader", "north", "lock", "south")
	renewed, err := s.client.KeepAliveOnce(s.ctx, lease)
	s.must(err)
	described, err := s.client.TimeToLive(s.ctx, lease, clientv3.WithAttachedKeys())
	s.must(err)
	if renewed.TTL != 3600 || described.GrantedTTL != 3600 || len(described.Keys) != 2 {
		s.t.Errorf("the lease was renewed for %d s and is %+v, want 3600 s and two keys", renewed.TTL, described)
	}
	revoked, err := s.client.Revoke(s.ctx, lease)
	s.must(err)
	s.recordDeletion(revoked.Header.Revision)
	s.expectEvents(events)

	// On a slow machine, a short lease may expire before a key is attached to it.
	for ttl := int64(2); ; ttl *= 2 {
		lease = s.grant(ttl)
		r, err := s.client.Put(s.ctx, s.prefix+"session", "open", clientv3.WithLease(lease))
		if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			s.must(err)
			s.recordPut(r.Header.Revision, s.prefix+"session", "open", lease)
			s.recordDeletion(r.Header.Revision + 1)
			break
		}
	}
	s.expectEvents(events)
	s.expect("the keys after the expiry", s.get().Kvs, nil)
}

// sortedRanges uses more keys than replicas will rank, which is 10,001. Most values are long and begin alike, so that a
// prefix of them does not decide their order.
func (s *store) sortedRanges() {
	const keys = 10_500
	for _, step := range []int{1, 7, 100} {
		var pairs []string
		for i := 0; i < keys; i += step {
			n := i * 7919 % keys
			value := fmt.Sprint(strings.Repeat("a long beginning ", n%3), (n+step)%4000)
			pairs = append(pairs, fmt.Sprintf("%05d", n), value)
		}
		s.put(0, pairs...)
	}
	for target, compare := range map[clientv3.SortTarget]func(a, b pair) int{
		clientv3.SortByKey:            func(a, b pair) int { return cmp.Compare(a.key, b.key) },
		clientv3.SortByVersion:        func(a, b pair) int { return cmp.Compare(a.version, b.version) },
		clientv3.SortByCreateRevision: func(a, b pair) int { return cmp.Compare(a.create, b.create) },
		clientv3.SortByModRevision:    func(a, b pair) int { return cmp.Compare(a.mod, b.mod) },
		clientv3.SortByValue:          func(a, b pair) int { return cmp.Compare(a.value, b.value) },
	} {
		ascending, descending := s.all(), s.all()
		slices.SortStableFunc(ascending, compare)
		slices.SortStableFunc(descending, func(a, b pair) int { return compare(b, a) })
		for _, limit := range []int{0, 10, 10_100} {
			s.expectSorted(target, clientv3.SortAscend, limit, limit == 10, ascending)
			s.expectSorted(target, clientv3.SortDescend, limit, limit != 10, descending)
		}
	}
}

func (s *store) expectSorted(by clientv3.SortTarget, order clientv3.SortOrder, limit int, keysOnly bool, all []pair) {
	s.t.Helper()
	options := []clientv3.OpOption{clientv3.WithSort(by, order), clientv3.WithLimit(int64(limit))}
	want := slices.Clone(all[:cmp.Or(limit, len(all))])
	if keysOnly {
		options = append(options, clientv3.WithKeysOnly())
		for i := range want {
			want[i].value = ""
		}
	}
	name := fmt.Sprintf("the range with target %d, order %d, limit %d and keys_only %t", by, order, limit, keysOnly)
	r := s.get(options...)
	s.expect(name, r.Kvs, want)
	if r.Count != int64(len(all)) || r.More != (limit > 0) {
		s.t.Errorf("%s has count %d and more %t, want %d and %t", name, r.Count, r.More, len(all), limit > 0)
	}
}

// largeDeletion deletes enough data for several records, and for several pages of previous pairs and of events.
func (s *store) largeDeletion() {
	lease := s.grant(3600)
	for first, l := range []clientv3.LeaseID{0, lease} {
		var pairs []string
		for i := first; i < 5000; i += 2 {
			pairs = append(pairs, fmt.Sprintf("%05d", i), fmt.Sprintf("%0300d", i))
		}
		s.put(l, pairs...)
	}
	events := s.watch()
	r, err := s.client.Delete(s.ctx, s.prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
	s.must(err)
	if r.Deleted != int64(len(s.pairs)) {
		s.t.Errorf("%d keys were deleted, want %d", r.Deleted, len(s.pairs))
	}
	s.expect("the previous pairs", r.PrevKvs, s.all())
	s.recordDeletion(r.Header.Revision)
	s.put(lease, "02500", "again")
	s.expectEvents(events)
	s.expect("the keys after the deletion", s.get().Kvs, s.all())

	_, err = s.client.Compact(s.ctx, r.Header.Revision)
	s.must(err)
	_, err = s.client.Get(s.ctx, s.prefix, clientv3.WithRev(r.Header.Revision-1))
	if !errors.Is(err, rpctypes.ErrCompacted) {
		s.t.Errorf("reading a compacted revision returned the error %v, want %v", err, rpctypes.ErrCompacted)
	}
}
