package script

import "slices"

type list struct {
	guard
	items []Value
}

type tuple []Value

// List returns a new list of the items, and pays for it.
func (t *Thread) List(items ...Value) Value {
	return t.newList(t.concat(items, nil))
}

// Tuple returns a new tuple of the items, and pays for it.
func (t *Thread) Tuple(items ...Value) Value {
	return tuple(t.concat(items, nil))
}

// newList takes ownership of items, for which the caller has paid.
func (t *Thread) newList(items []Value) *list {
	t.Pay(2, stepPrice)
	return &list{guard: guard{owner: t}, items: items}
}

// concat returns a new slice with the elements of both arguments.
func (t *Thread) concat(first, second []Value) []Value {
	t.Pay(1+len(first)+len(second), stepPrice)
	return slices.Concat(first, second)
}

// sequence returns the elements of a list or tuple, without copying them.
func sequence(v Value) (items []Value, ok bool) {
	switch v := v.(type) {
	case *list:
		return v.items, true
	case tuple:
		return v, true
	}
	return nil, false
}

// sequenceLike turns items into a list or a tuple, whichever model is.
func (t *Thread) sequenceLike(model Value, items []Value) Value {
	if _, ok := model.(tuple); ok {
		return tuple(items)
	}
	return t.newList(items)
}

func (l *list) append(t *Thread, items ...Value) {
	l.checkMutable(t)
	t.Pay(len(items), appendPrice)
	l.items = append(l.items, items...)
}

func (l *list) removeAt(t *Thread, i int) Value {
	l.checkMutable(t)
	t.Pay(len(l.items)-i, scanPrice)

	item := l.items[i]
	l.items = slices.Delete(l.items, i, i+1)
	return item
}

// locate returns the index of the first item that equals wanted, or -1.
func (t *Thread) locate(items []Value, wanted Value) int {
	return slices.IndexFunc(items, func(item Value) bool { return t.equal(item, wanted) })
}

var listMethods = declare(Functions{
	"append(x, /)":              listAppend,
	"clear()":                   listClear,
	"copy()":                    listCopy,
	"count(x, /)":               sequenceCount,
	"extend(iterable, /)":       listExtend,
	"index(x, start?, end?, /)": sequenceIndex,
	"insert(index, x, /)":       listInsert,
	"pop(index?, /)":            listPop,
	"remove(x, /)":              listRemove,
	"reverse()":                 listReverse,
	"sort(*, key?, reverse?)":   listSort,
})

var tupleMethods = declare(Functions{
	"count(x, /)":               sequenceCount,
	"index(x, start?, end?, /)": sequenceIndex,
})

func listAppend(t *Thread, args Args) Value {
	args.list().append(t, args.Value(0))
	return None
}

func listClear(t *Thread, args Args) Value {
	l := args.list()
	l.checkMutable(t)
	l.items = nil
	return None
}

func listCopy(t *Thread, args Args) Value {
	return t.List(args.list().items...)
}

func listExtend(t *Thread, args Args) Value {
	args.list().append(t, t.collect(args.Value(0))...)
	return None
}

func listInsert(t *Thread, args Args) Value {
	l := args.list()
	l.checkMutable(t)

	i := clampIndex(args.Int(0), len(l.items), 0, len(l.items))
	t.Pay(1, appendPrice)
	t.Pay(len(l.items)-i, scanPrice)
	l.items = slices.Insert(l.items, i, args.Value(1))
	return None
}

func listPop(t *Thread, args Args) Value {
	l := args.list()
	if len(l.items) == 0 {
		panic(args.failf("the list is empty"))
	}
	return l.removeAt(t, int(position(l, args.intOr(0, -1))))
}

func listRemove(t *Thread, args Args) Value {
	l := args.list()
	i := t.locate(l.items, args.Value(0))
	if i < 0 {
		panic(args.failf("%s was not found", t.describe(args.Value(0))))
	}

	l.removeAt(t, i)
	return None
}

func listReverse(t *Thread, args Args) Value {
	l := args.list()
	l.checkMutable(t)

	t.Pay(len(l.items), scanPrice)
	slices.Reverse(l.items)
	return None
}

func sequenceCount(t *Thread, args Args) Value {
	items, _ := sequence(args.receiver)

	var count int64
	for _, item := range items {
		if t.equal(item, args.Value(0)) {
			count++
		}
	}
	return count
}

func sequenceIndex(t *Thread, args Args) Value {
	items, _ := sequence(args.receiver)
	start, end := span(args.Value(1), args.Value(2), len(items))

	i := t.locate(items[start:end], args.Value(0))
	if i < 0 {
		panic(args.failf("%s was not found", t.describe(args.Value(0))))
	}
	return int64(start + i)
}
