package merkle

import (
	"container/heap"

	"github.com/pbft-go/pbft/server/statemachine"
)

// DueTimers is like Store.TakeTimers, but leaves the timers in the store.
func DueTimers(s *Store, timeUS int64, limit int) (due []statemachine.Timer) {
	byTime := &s.timers.byTime

	var taken []*timer
	for len(taken) < limit && byTime.Len() > 0 && (*byTime)[0].atUS <= timeUS {
		taken = append(taken, heap.Pop(byTime).(*timer))
	}

	for _, t := range taken {
		heap.Push(byTime, t)
		due = append(due, statemachine.Timer{Key: []byte(t.key), AtUS: t.atUS})
	}
	return due
}

// CountTimers returns the number of timers in the store.
func CountTimers(s *Store) int { return len(s.timers.byTime) }
