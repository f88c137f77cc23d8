package gateway

import (
	"fmt"
	"testing"
)

func TestNoTwoJobsGetTheSameNumberWhicheverReplicaTheyBelieve(t *testing.T) {
	seen := map[uint64]bool{}
	for seat := range uint64(7) {
		var replica reservations
		q := reservation{client: "shop", next: 100, reach: 70, seat: seat, voters: 7}
		for range 10 {
			number, ok := replica.take(q)
			if !ok || seen[number] || number < q.next {
				t.Fatalf("replica %d reserved %d (%v), want an unused number of its own", seat, number, ok)
			}
			seen[number] = true
		}

		if number, ok := replica.take(q); ok {
			t.Errorf("replica %d reserved %d, which is out of reach", seat, number)
		}
		q.next += 7
		if _, ok := replica.take(q); !ok {
			t.Errorf("replica %d reserves nothing although the client has moved on", seat)
		}
	}
}

func TestANameCannotDisplaceTheReservationsOfAnother(t *testing.T) {
	var r reservations
	shop := reservation{name: "shop", client: "shop", reach: 10, voters: 1}
	first, _ := r.take(shop)

	for i := range 10 * maxReservingIDs {
		r.take(reservation{name: "eve", client: fmt.Sprint("eve/", i), reach: 10, voters: 1})
	}

	if second, _ := r.take(shop); second <= first {
		t.Errorf("reserved %d after %d", second, first)
	}
	if n := len(r.byName["eve"]); n != maxReservingIDs {
		t.Errorf("one name holds %d entries, want %d", n, maxReservingIDs)
	}
}
