package driver

import "testing"

// work runs everything in the queue, charging one unit of time for each task or query.
func work(q *Queue) {
	for t, ok := q.Next(); ok; t, ok = q.Next() {
		t.Do()
		q.Took(&t, 1)
	}
}

func TestAPeerThatFloodsQueriesFillsOnlyItsOwnQueue(t *testing.T) {
	for _, replicas := range []int{1, 4, 64} {
		q := NewQueue(replicas, 0)
		all := 0
		for from := replicas - 1; from >= 0; from-- {
			before := all
			for q.Ask(from, 0, func() {}) {
				all++
			}
			if all-before < maxQueries/2/replicas*7/8 {
				t.Errorf("%d replicas: there was room for only %d queries from replica %d", replicas, all-before, from)
			}
		}
		if all > maxQueries {
			t.Errorf("%d replicas: %d queries are waiting, want at most %d", replicas, all, maxQueries)
		}
	}
}

func TestQueriesHoldABoundedNumberOfRequestBytes(t *testing.T) {
	q := NewQueue(4, 0)
	const size = 1 << 20
	held := 0
	for q.Ask(2, size, func() {}) {
		held += size
	}
	if held > queryBytes/6 {
		t.Errorf("one of three peers has %d bytes queued, want at most a sixth of %d", held, queryBytes)
	}
	if !q.Ask(3, queryBytes, func() {}) {
		t.Error("another peer's first query is refused")
	}
}

// Each state query can cost a millisecond, so only a few may wait. Answering one makes room for the next.
func TestAPeerHasFewStateQueriesWaiting(t *testing.T) {
	q := NewQueue(4, 0)
	answered := 0
	for range 2 {
		for range 2 * stateQueries {
			q.AskState(1, func() { answered++ })
		}
		work(q)
	}
	if answered != 2*stateQueries {
		t.Errorf("%d state queries were answered, want %d", answered, 2*stateQueries)
	}
}

// A batch that arrives while a flood of queries is being answered runs next, and the flood continues after it.
func TestABatchWaitsForOneQueryOfAFlood(t *testing.T) {
	q := NewQueue(4, 0)
	answered, before := 0, -1
	for range 1000 {
		q.Ask(3, 0, func() {
			answered++
			if answered == 10 {
				q.Put(Task{Do: func() { before = answered }})
			}
		})
	}
	work(q)
	if before != 10 || answered != 1000 {
		t.Errorf("the batch came after %d queries, want 10; %d were answered in all", before, answered)
	}
}

// Queries should get a quarter of the executor's time.
func TestQueriesGetTheirShareUnderAConstantLoadOfBatches(t *testing.T) {
	q := NewQueue(4, 0)
	answered, batches := 0, 0
	for range 1000 {
		q.Ask(1, 0, func() { answered++ })
	}
	var batch func()
	batch = func() {
		batches++
		if batches < 300 {
			q.Put(Task{Do: batch})
		}
	}
	q.Put(Task{Do: batch})
	q.Put(Task{Do: func() {}}) // With this extra task, one task is always waiting.
	for batches < 300 {
		x, _ := q.Next()
		x.Do()
		q.Took(&x, map[bool]int64{true: 1, false: queryTime - 1}[x.Query])
	}
	if answered < 250 || answered > 350 {
		t.Errorf("%d queries were answered during %d batches, want between 250 and 350", answered, batches)
	}
}

// The queue's memory grows with the number of waiting tasks, not with the number ever queued.
func TestTheQueueReusesItsMemory(t *testing.T) {
	q := NewQueue(1, 0)
	done := 0
	q.Put(Task{Do: func() { done++ }})
	for i := range 1000 {
		q.Put(Task{Do: func() {
			done++
			if done != i+2 {
				t.Errorf("task %d finished in position %d", i+2, done)
			}
		}})
		x, _ := q.Next()
		x.Do()
	}
	if cap(q.tasks) > 16 {
		t.Errorf("the queue has a capacity of %d tasks, although at most two were ever waiting", cap(q.tasks))
	}
}

// A query waits for at most one query from each other replica.
func TestQueriesAreAnsweredRoundRobin(t *testing.T) {
	q := NewQueue(4, 0)
	answered, own := 0, 0
	for range 1000 {
		q.Ask(1, 0, func() { answered++ })
		q.Ask(2, 0, func() { answered++ })
	}
	q.Ask(0, 0, func() { own = answered })
	work(q)
	if own > 2 {
		t.Errorf("the local caller waited behind %d queries from two peers, want at most 2", own)
	}
}

// A query must see the results of all batches that were handed to the executor before it.
func TestAQuerySeesTheBatchesBeforeIt(t *testing.T) {
	q := NewQueue(4, 0)
	executed := 0
	q.Put(Task{Do: func() { executed++ }})
	q.Ask(2, 0, func() {
		if executed != 1 {
			t.Error("a query was answered before the batch that it followed")
		}
	})
	q.allowed = 1 << 40 // Queries have time to spare, even though a batch is waiting.
	work(q)
	if executed != 1 || q.waiting != 0 {
		t.Errorf("%d batches were executed and %d queries are waiting, want 1 and 0", executed, q.waiting)
	}
}

func TestPeersHaveEqualSharesAfterTheClusterHasGrown(t *testing.T) {
	q := NewQueue(4, 0)
	q.Grow(7, 0)

	accepted := func(peer int) (n int) {
		for q.Ask(peer, 1, func() {}) {
			n++
		}
		return n
	}
	if old, added := accepted(1), accepted(6); old != added {
		t.Errorf("an old peer may queue %d queries and a new one %d, want the same number", old, added)
	}
}
