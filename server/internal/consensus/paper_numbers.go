package consensus

// A numberTable maps a client's request numbers to their pending groups. A client's numbers are nearly consecutive, so
// the table is indexed by the number modulo its size, and grows until no two numbers collide. If a client skips so
// far ahead that they collide even at maxSlots, the overflow goes into a map. Using a map for all numbers would
// double the core's CPU time when a client has thousands of requests in flight.
type numberTable struct {
	slots []numbered // The length of slots is zero or a power of two.
	rest  map[uint64]*group
	count int
}

// spareTables holds the memory of empty tables, for other tables to use.
type spareTables [][]numbered

type numbered struct {
	number uint64
	group  *group // group is nil if the slot is free.
}

const (
	minSlots = 16
	maxSlots = 4096
	// maxSpareTables is how many unused tables are kept for other clients.
	maxSpareTables = 64
)

func (t *numberTable) at(x uint64) *numbered { return &t.slots[x&uint64(len(t.slots)-1)] }

// get returns the group at x, or nil.
func (t *numberTable) get(x uint64) *group {
	if len(t.slots) == 0 {
		return nil
	}

	if s := t.at(x); s.group != nil && s.number == x {
		return s.group
	}
	return t.rest[x]
}

// put adds x, which must not already be present. It takes a table from spare if it needs one.
func (t *numberTable) put(x uint64, g *group, spare *spareTables) {
	t.count++

	if last := len(*spare) - 1; len(t.slots) == 0 && last >= 0 {
		t.slots = (*spare)[last]
		*spare = (*spare)[:last]
	} else if len(t.slots) == 0 {
		t.slots = make([]numbered, minSlots)
	}

	// One doubling may not be enough to separate x from the number that occupies its slot.
	for t.at(x).group != nil {
		if len(t.slots) == maxSlots {
			if t.rest == nil {
				t.rest = make(map[uint64]*group)
			}
			t.rest[x] = g
			return
		}
		t.grow()
	}

	*t.at(x) = numbered{number: x, group: g}
}

// grow doubles the table. Numbers that did not collide before do not collide after.
func (t *numberTable) grow() {
	old := t.slots
	t.slots = make([]numbered, 2*len(old))
	for _, s := range old {
		if s.group != nil {
			*t.at(s.number) = s
		}
	}
}

// remove removes x if it is present. The table must not be empty. If it becomes empty, its memory goes to spare,
// provided that there is room.
func (t *numberTable) remove(x uint64, spare *spareTables) {
	if s := t.at(x); s.group != nil && s.number == x {
		*s = numbered{}
	} else if _, ok := t.rest[x]; ok {
		delete(t.rest, x)
	} else {
		return
	}

	t.count--
	if t.count == 0 {
		if len(*spare) < maxSpareTables {
			*spare = append(*spare, t.slots)
		}
		*t = numberTable{}
	}
}

// each calls f for every number, in no particular order; f may remove the number.
func (t *numberTable) each(f func(x uint64)) {
	// Removing the last number resets the table, so the loop needs its own reference to the slots.
	slots := t.slots
	for i := range slots {
		if slots[i].group != nil {
			f(slots[i].number)
		}
	}

	for x := range t.rest { //maporder: callers treat each number independently of the others
		f(x)
	}
}
