package flow

// MinWindow is the lowest limit of a Window, in bytes.
const MinWindow = 64 << 10

// A Window limits the bytes in flight by delay-based congestion control. The limit at most doubles in each round in
// which it is reached, and shrinks while batches take much longer than they do without load.
type Window struct {
	Limit    int    // Limit is in bytes. The caller sets its initial value.
	Unloaded uint64 // Unloaded is the latency of a batch that does not queue, or 0 if none has been measured.
	Latency  uint64 // Latency is the latency of the last batch.
}

// A Delivery describes a batch that is no longer in flight.
type Delivery struct {
	Size    int    // Size is its size in bytes.
	Ahead   int    // Ahead is the number of bytes that were in flight when it was sent.
	Latency uint64 // Latency is the time that it took. It must be positive.
	Limited bool   // Limited reports whether the limit held anything back during its round.
}

// Adjust moves the limit towards the value at which batches queue for the given time, but not above most.
func (w *Window) Adjust(d Delivery, queueing uint64, most int) {
	w.Latency = d.Latency

	// Any batch can lower the latency without load. It is raised only by a batch that a lower limit could not have made
	// faster. That delay has another cause, such as a slow disk, and is no reason for small batches.
	unqueued := d.Ahead+d.Size <= MinWindow || (w.Limit == MinWindow && d.Ahead == 0)
	switch {
	case w.Unloaded == 0 || w.Latency < w.Unloaded:
		w.Unloaded = w.Latency
	case unqueued:
		w.Unloaded += (w.Latency - w.Unloaded + 3) / 4
	}

	// The limit grows only while it holds something back. Otherwise a light load would raise it to a value that the
	// links have never carried.
	switch target := w.Unloaded + queueing; {
	case w.Latency > target:
		// Over one round this scales the limit by target/latency.
		w.Limit -= int(uint64(d.Size) * (w.Latency - target) / w.Latency)
	case d.Limited:
		// Grow more slowly as the latency nears the target. Otherwise the limit would overshoot by a round.
		w.Limit += int(uint64(d.Size) * (target - w.Latency) / (queueing + 1))
	}
	w.Limit = max(min(w.Limit, most), MinWindow)
}
