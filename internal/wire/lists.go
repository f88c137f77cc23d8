package wire

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// The lists of a session message are counted before they are parsed. This lets the parser check the limits before it
// allocates memory, and then allocate exactly enough.

// A nesting describes a repeated field whose messages are lists themselves: groups of requests, or blocks of results.
type nesting struct {
	listField, elementField int
	listName, elementName   string // These name the two fields in errors.
	maxElements             int    // maxElements limits each group or block.
}

// counts holds the number of fields of each kind in a session message.
type counts struct {
	// lists is the number of groups or blocks, and elements is the total number of requests or results in them.
	lists, elements         int
	reads, vouchers, others int
}

// countFields counts the fields of a session message, and checks the limits on its groups or blocks.
func countFields(b []byte, nested *nesting) (counts, error) {
	var n counts
	f := protobuf.Read(b)
	for f.Next() {
		switch f.Key {
		case nested.listField<<3 | protobuf.Bytes:
			elements, err := countMessages(f.Data(), nested.elementField)
			if err != nil {
				return n, atIndex(nested.listName, n.lists, err)
			}
			if err := atMost(nested.elementName, elements, nested.maxElements); err != nil {
				return n, atIndex(nested.listName, n.lists, err)
			}

			n.lists++
			n.elements += elements
		case fieldReads<<3 | protobuf.Bytes:
			n.reads++
		case fieldVouchers<<3 | protobuf.Bytes:
			n.vouchers++
		default:
			n.others++
		}
	}

	// The comparison comes first, so that a valid message does not pay for building the name.
	if n.elements > MaxRequests {
		return n, atMost(nested.elementName+" of all "+nested.listName, n.elements, MaxRequests)
	}
	return n, cmp.Or(f.Err, atMost(nested.listName, n.lists, MaxItems))
}

// countMessages counts the messages in a repeated field of b, up to the first error.
func countMessages(b []byte, field int) (int, error) {
	n := 0
	f := protobuf.Read(b)
	for f.Next() {
		if f.Key == field<<3|protobuf.Bytes {
			n++
		}
	}
	return n, f.Err
}

// parseNested parses the groups or blocks that countFields has counted. Their elements all share one backing array,
// the slab, so that the number of allocations does not grow with the message.
func parseNested[T, E any](b []byte, nested *nesting, n counts, parse func(*T, []byte, []E) ([]E, error)) ([]T, error) {
	lists := withCapacity[T](n.lists)
	slab := withCapacity[E](n.elements)

	for f := protobuf.Read(b); f.Next(); {
		if f.Key != nested.listField<<3|protobuf.Bytes {
			continue
		}

		i := len(lists)
		lists = append(lists, *new(T))
		extended, err := parse(&lists[i], f.Data(), slab)
		if err != nil {
			return lists, atIndex(nested.listName, i, err)
		}
		slab = extended
	}
	return lists, nil
}

// parseItems parses the n messages in a repeated field of b, and appends them to list, which must be empty.
func parseItems[T any](list []T, b []byte, field int, name string, n int, parse func(*T, []byte) error) ([]T, error) {
	if err := atMost(name, n, MaxItems); err != nil {
		return nil, err
	}

	list = slices.Grow(list, n)
	for f := protobuf.Read(b); len(list) < n && f.Next(); {
		if f.Key != field<<3|protobuf.Bytes {
			continue
		}

		i := len(list)
		list = append(list, *new(T))
		if err := parse(&list[i], f.Data()); err != nil {
			return nil, atIndex(name, i, err)
		}
	}
	return list, nil
}

// maxReusedItems is the capacity of the largest list whose memory Parse keeps for the next message.
const maxReusedItems = 8

// reusable empties list for reuse by the next message, and clears its items so that they keep nothing alive. It returns
// nil if the list is too large to keep.
func reusable[T any](list []T) []T {
	if cap(list) > maxReusedItems {
		return nil
	}
	clear(list)
	return list[:0]
}

// withCapacity returns an empty slice with capacity n. It returns nil for 0, so that an absent list decodes to nil.
func withCapacity[T any](n int) []T {
	if n == 0 {
		return nil
	}
	return make([]T, 0, n)
}

// atIndex prefixes err with the name of a list and the index i.
func atIndex(list string, i int, err error) error {
	return fmt.Errorf("%s[%d]: %w", list, i, err)
}

// atMost returns an error if n is above most.
func atMost(what string, n, most int) error {
	if n > most {
		return fmt.Errorf("%s: %d exceeds the limit of %d", what, n, most)
	}
	return nil
}
