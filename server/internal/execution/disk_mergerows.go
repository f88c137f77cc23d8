package execution

import (
	"bytes"
	"container/heap"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// A rowMerger combines the rows of a bucket. A row consists of two lists that are sorted by key, its deletions and its
// puts (see merkle.Delta.AppendRow), so a single pass over all the lists finds the last change to each key.
type rowMerger struct {
	lists        []changeList
	open         changeHeap // the lists that have a current change
	deleted, row []byte
}

// merge returns a row that has the same effect as the given ones, which are ordered from oldest to newest. The result
// is valid until the next call. Damage that leaves a row well formed is found later, when the root is checked.
func (m *rowMerger) merge(rows [][]byte) ([]byte, error) {
	if len(rows) == 1 {
		return rows[0], nil
	}

	m.begin(rows)
	m.deleted = m.deleted[:0]
	m.row = crypto.AppendU32(m.row[:0], 0) // The deletions are inserted at the end.
	for len(m.open) > 0 {
		newest := m.open[0]
		if newest.deletes {
			m.deleted = crypto.AppendBytes(m.deleted, newest.key)
		} else {
			m.row = crypto.AppendBytes(m.row, newest.key)
			m.row = crypto.AppendBytes(m.row, newest.value)
		}
		m.skip(newest.key)
	}

	for i := range m.lists {
		if err := m.lists[i].rest.Err(); err != nil {
			return nil, err
		}
	}

	// The deletions still matter if the bucket has entries already, such as those of an older layout.
	if len(m.deleted) > 0 {
		m.row = slices.Replace(m.row, 0, 4, crypto.AppendBytes(nil, m.deleted)...)
	}
	return m.row, nil
}

// begin splits the rows into their lists, and reads the first change of each.
func (m *rowMerger) begin(rows [][]byte) {
	m.lists = m.lists[:0]
	for _, row := range rows {
		r := crypto.NewReader(row)
		if deleted := r.Bytes(); len(deleted) > 0 {
			m.lists = append(m.lists, changeList{rest: crypto.NewReader(deleted), rank: len(m.lists), deletes: true})
		}
		m.lists = append(m.lists, changeList{rest: r, rank: len(m.lists)})
	}

	for i := range m.lists {
		if list := &m.lists[i]; list.next() {
			heap.Push(&m.open, list)
		}
	}
}

// skip moves past all changes to key, which must be the lowest key that is left.
func (m *rowMerger) skip(key []byte) {
	for len(m.open) > 0 && bytes.Equal(m.open[0].key, key) {
		if m.open[0].next() {
			heap.Fix(&m.open, 0)
		} else {
			heap.Pop(&m.open)
		}
	}
}

// A changeList iterates over either the deletions or the puts of a row.
type changeList struct {
	key, value []byte // the current change
	rest       crypto.Reader
	rank       int // a list overrides those of lower rank
	deletes    bool
}

// next reads the next change. It reports false if the list has ended or is malformed.
func (l *changeList) next() bool {
	if l.rest.Len() == 0 {
		return false
	}

	l.key = l.rest.Bytes()
	if !l.deletes {
		l.value = l.rest.Bytes()
	}
	return l.rest.Err() == nil
}

// changeHeap implements heap.Interface. Its first list has the newest change to the lowest key.
type changeHeap []*changeList

func (h changeHeap) Len() int      { return len(h) }
func (h changeHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *changeHeap) Push(x any)   { *h = append(*h, x.(*changeList)) }

func (h changeHeap) Less(i, j int) bool {
	if order := bytes.Compare(h[i].key, h[j].key); order != 0 {
		return order < 0
	}
	return h[i].rank > h[j].rank
}

func (h *changeHeap) Pop() any {
	last := len(*h) - 1
	list := (*h)[last]
	*h = (*h)[:last]
	return list
}
