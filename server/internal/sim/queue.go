package sim

// event is a function call that is scheduled for a point in simulated time.
type event struct {
	at  int64  // at is the time, in microseconds since the start.
	seq uint64 // seq orders events that have the same time.
	run func()
}

// queue is a heap of events, for container/heap.
type queue []*event

func (q queue) Len() int      { return len(q) }
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || (q[i].at == q[j].at && q[i].seq < q[j].seq)
}
func (q *queue) Push(e any) { *q = append(*q, e.(*event)) }
func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	*q = (*q)[:last]
	return e
}
