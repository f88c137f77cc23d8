package etcd

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// divideByEndings gives the prefixes n/ and s/ to the clients of north and south, and lets north's compact.
func (l *lab) divideByEndings(quota int) *lab {
	l.store.SetSpaces(statemachine.Spaces{
		{Prefix: "n/", Endings: []string{"north"}, Quota: quota, Compact: true},
		{Prefix: "s/", Endings: []string{"south"}, Quota: quota},
	}, 2)
	return l
}

func TestAnOrganisationsClientsHaveTheRightsOfItsEnding(t *testing.T) {
	l := newLab(t).divideByEndings(1000)
	l.as("web@north").do(grant(1, 60))
	l.restart()

	revoke := &op.Op{Kind: op.KindRevoke, Lease: 1}
	l.as("erp@north").expect(op.ErrPermissionDenied, revoke)
	for _, o := range []*op.Op{
		request(put("n/a", nil, 1)), {Kind: op.KindKeepAlive, Lease: 1}, compact(2), revoke, request(del(prefix("n/"))),
	} {
		for _, other := range []string{"web@south", "north", "web@north-east", "admin"} {
			l.as(other).expect(op.ErrPermissionDenied, o)
		}
		l.as("web@north").do(o)
	}
}

func TestMoreNamesBuyNoMoreLeases(t *testing.T) {
	const fitting = 5
	l := newLab(t).divideByEndings(fitting * leaseSize("w0@north"))
	for i := range int64(fitting) {
		l.as(fmt.Sprintf("w%d@north", i)).do(grant(i+1, 60))
	}

	l.restart()
	l.as("w9@north").expect(op.ErrNoSpace, grant(9, 60))
	l.as("w9@south").do(grant(8, 60))
	l.as("w0@north").do(&op.Op{Kind: op.KindRevoke, Lease: 1})
	l.as("w9@north").do(grant(9, 60))
}

func TestMoreNamesBuyNoMoreOfAFullBatch(t *testing.T) {
	l := newLab(t).divideByEndings(1000)
	l.as("a@north").do(request(put("n/a", nil, 0)))

	a := l.app
	a.work = batchWork
	a.turnBegan = a.work
	a.beginTurn("a@north")
	a.work += nameWork

	for client, want := range map[string]bool{"b@north": false, "b@south": true} {
		a.beginTurn(client)
		if got := a.admit(op.KindRequest); got != want {
			t.Errorf("after a@north has used its share, the batch admits %s: %t", client, got)
		}
	}
}
