package app

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A replica that has restarted, or whose index has another shape, detaches the keys at a different time.
func TestLeasesDoNotShowWhenTheirDeletedKeysAreDetached(t *testing.T) {
	const leases = 200
	run := func(perBatch int) (history []string) {
		override(t, &detachedPerBatch, perBatch)
		l := newLab(t).upgrade().divide(8 << 20).as("north")
		for id := range int64(leases) {
			l.do(grant(id+1, 2+id/100))
		}
		for i := range int64(3000) {
			l.do(request(put(fmt.Sprintf("n/%04d", i), nil, i%leases+1)))
		}
		do := func(elapsedUS int64, ops ...*op.Op) {
			for _, r := range l.apply(elapsedUS, ops...) {
				history = append(history, fmt.Sprint(r))
			}
			history = append(history, fmt.Sprint(l.app.work, l.store.Root()))
		}
		do(1, request(del(op.Span{Key: []byte("n/0020"), End: []byte("n0")})))
		if deferred := len(l.app.leases.detaching) > 0; deferred != (perBatch == 0) {
			t.Fatalf("with %d leaves per batch, %d are left", perBatch, len(l.app.leases.detaching))
		}
		do(1, &op.Op{Kind: op.KindTimeToLive, Lease: 7, WithKeys: true}, &op.Op{Kind: op.KindKeepAlive, Lease: 130})
		do(secondUS, &op.Op{Kind: op.KindRevoke, Lease: 50})
		do(secondUS)
		l.store.SetSpaces(statemachine.Spaces{{Prefix: "a"}, {Prefix: "n", Writers: []string{"north"}, Quota: 1 << 20}}, 9)
		do(1, &op.Op{Kind: op.KindKeepAlive, Lease: 170})
		return history
	}
	if late, early := fmt.Sprint(run(0)), fmt.Sprint(run(1000)); late != early {
		t.Errorf("detaching late gives\n%s\nand detaching early gives\n%s", late, early)
	}
}
