package etcd

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// Replicas that gave different answers for one batch would be reported as liars.
func TestALookUpOfLeasesHasOneAnswerForEachBatch(t *testing.T) {
	lookUps := encode([]*op.Op{
		{Kind: op.KindLeases}, {Kind: op.KindTimeToLive, Lease: 1}, {Kind: op.KindTimeToLive, Lease: 2, WithKeys: true},
	})
	l, random := newLab(t), rand.New(rand.NewPCG(1, 2))
	answers, compared := map[uint64][][]byte{}, make([]int, len(lookUps))
	for step := range 2000 {
		id, name := 1+random.Int64N(3), fmt.Sprint(random.IntN(3))
		changes := []*op.Op{
			grant(id, 2+random.Int64N(9)), {Kind: op.KindKeepAlive, Lease: id}, {Kind: op.KindRevoke, Lease: id},
			request(put(name, nil, id)), request(put(name, nil, 0)), request(del(everything)),
		}
		l.apply(random.Int64N(secondUS), changes[random.IntN(len(changes))])
		for _, data := range lookUps {
			answer, ok := l.app.Read(data, l.store, nil)
			if !ok {
				t.Fatalf("Read refused %x", data)
			}
			answers[l.n] = append(answers[l.n], answer)
		}
		if step == 550 {
			l.upgrade()
		} else if step%100 == 0 {
			l.restart()
		}
		for n := max(l.n, 6) - 5; n < l.n; n++ {
			for i, data := range lookUps {
				got, ok := l.app.ReadAt(n, data, l.store, nil)
				if ok && !bytes.Equal(got, answers[n][i]) {
					t.Fatalf("at batch %d, the answer for %d is %+v, want %+v", l.n, n, l.decode(got), l.decode(answers[n][i]))
				} else if ok {
					compared[i]++
				}
			}
		}
	}
	if min(compared[0], compared[1], compared[2]) == 0 {
		t.Errorf("the look-ups were answered for %v earlier batches", compared)
	}
}

func TestOtherWritesDoNotForceALookUpToBeOrdered(t *testing.T) {
	l, lookUp := newLab(t).upgrade(), &op.Op{Kind: op.KindTimeToLive, Lease: 1}
	l.do(grant(1, 60))
	n := l.n
	ordered := l.do(lookUp)
	l.apply(secondUS, grant(2, 9), &op.Op{Kind: op.KindRevoke, Lease: 2}, request(put("k", nil, 1)))
	if got, ok := l.app.ReadAt(n, lookUp.Encode(), l.store, nil); !ok || !bytes.Equal(got, ordered.Append(nil)) {
		t.Errorf("got %x and %v, want the ordered result %+v", got, ok, ordered)
	}
}
