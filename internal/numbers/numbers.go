// Package numbers tracks the request numbers of one client: those that are pending, and those that were executed.
package numbers

// A Table maps a client's request numbers to values of type *T. A client's numbers are nearly consecutive, so
// the table is indexed by the number modulo its size, and grows until no two numbers collide. If a client skips so
// far ahead that they collide even at maxSlots, the overflow goes into a map. Using a map for all numbers would
// double the core's CPU time when a client has thousands of requests in flight.
type Table[T any] struct {
	slots []entry[T] // The length of slots is zero or a power of two.
	rest  map[uint64]*T
	count int
}

// Spares holds the memory of empty tables, for other tables to use.
type Spares[T any] [][]entry[T]

type entry[T any] struct {
	number uint64
	value  *T // value is nil if the slot is free.
}

const (
	minSlots = 16
	maxSlots = 4096
	// maxSpareSlots is how many unused tables are kept for other clients.
	maxSpareSlots = 64
)

func (t *Table[T]) at(x uint64) *entry[T] { return &t.slots[x&uint64(len(t.slots)-1)] }

// Len returns the number of entries.
func (t *Table[T]) Len() int { return t.count }

// Get returns the value at x, or nil.
func (t *Table[T]) Get(x uint64) *T {
	if len(t.slots) == 0 {
		return nil
	}
	if s := t.at(x); s.value != nil && s.number == x {
		return s.value
	}
	return t.rest[x]
}

// Put adds x, which must not already be present. It takes a table from spare if it needs one.
func (t *Table[T]) Put(x uint64, v *T, spare *Spares[T]) {
	t.count++
	if last := len(*spare) - 1; len(t.slots) == 0 && last >= 0 {
		t.slots, *spare = (*spare)[last], (*spare)[:last]
	} else if len(t.slots) == 0 {
		t.slots = make([]entry[T], minSlots)
	}
	for t.at(x).value != nil {
		if len(t.slots) == maxSlots {
			if t.rest == nil {
				t.rest = make(map[uint64]*T)
			}
			t.rest[x] = v
			return
		}
		t.grow()
	}
	*t.at(x) = entry[T]{x, v}
}

// grow doubles the table. Numbers that did not collide before do not collide after.
func (t *Table[T]) grow() {
	old := t.slots
	t.slots = make([]entry[T], 2*len(old))
	for _, s := range old {
		if s.value != nil {
			*t.at(s.number) = s
		}
	}
}

// Remove removes x if it is present. If the table becomes empty, it is added to spare.
func (t *Table[T]) Remove(x uint64, spare *Spares[T]) {
	if s := t.at(x); s.value != nil && s.number == x {
		*s = entry[T]{}
	} else if _, ok := t.rest[x]; ok {
		delete(t.rest, x)
	} else {
		return
	}
	t.count--
	if t.count == 0 {
		if len(*spare) < maxSpareSlots {
			*spare = append(*spare, t.slots)
		}
		*t = Table[T]{}
	}
}

// Each calls f for every number, in no particular order; f may remove the number.
func (t *Table[T]) Each(f func(x uint64)) {
	slots := t.slots
	for i := range slots {
		if slots[i].value != nil {
			f(slots[i].number)
		}
	}
	for x := range t.rest { //maporder: callers treat each number independently of the others
		f(x)
	}
}
