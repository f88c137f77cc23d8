package op

// maxKeptBytes is the size of the largest buffer that an EventList keeps for reuse. Only a very large pair needs more.
const maxKeptBytes = 4 << 20

// An EventList holds events in their encoded form. For a deletion, that takes a fraction of the memory of an Event.
// The zero value is an empty list.
type EventList struct {
	n    int
	data []byte
}

// Len returns the number of events in l.
func (l *EventList) Len() int { return l.n }

// Add appends e to l. It does not retain e or its keys and values.
func (l *EventList) Add(e *Event) {
	// The built-in append would grow the buffer in many small steps, which all touch new memory.
	if size := len(l.data); size > cap(l.data)-cap(l.data)/8 {
		l.data = append(make([]byte, 0, 2*size), l.data...)
	}

	l.n++
	l.data = e.append(l.data)
}

// Reset empties l.
func (l *EventList) Reset() {
	l.n = 0
	l.data = l.data[:0]
	if cap(l.data) > maxKeptBytes {
		l.data = nil
	}
}
