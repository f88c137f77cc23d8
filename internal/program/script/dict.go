package script

import (
	"iter"
)

// maxUnindexed is the number of entries up to which a search is quicker than building a map. It affects no price.
const maxUnindexed = 8

// A dict keeps its entries in the order of insertion.
type dict struct {
	guard
	entries []entry // A removed entry leaves a zero value, so that the others keep their positions.
	first   int     // first is the position before which all entries have been removed.
	size    int

	// index finds the position of an identity. Go's maps have random seeds, so nobody can choose keys that collide.
	index map[identity]int
}

type entry struct {
	id    identity
	key   Value
	value Value
}

// An identity stands for a key. Two identities are equal in Go exactly when their keys are equal in Starlark.
type identity any

// A tupleIdentity is the repr of a tuple. It has its own type so that it differs from every string.
type tupleIdentity string

// identify pays for looking up a key, and returns its identity.
func (t *Thread) identify(key Value) identity {
	t.checkKey(key)
	if _, ok := key.(tuple); ok {
		return tupleIdentity(t.repr(key))
	}
	return key
}

func (t *Thread) checkKey(key Value) {
	t.Pay(1, stepPrice)

	switch key := key.(type) {
	case noneType, bool, int64:
	case string:
		t.Pay(len(key), copyPrice)
	case tuple:
		t.descend()
		for _, item := range key {
			t.checkKey(item)
		}
		t.ascend()
	default:
		panic(failf("%s cannot be the key of a dict; use a string, an int or a tuple of them", aType(key)))
	}
}

func (t *Thread) newDict() *dict {
	t.Pay(3, stepPrice)
	return &dict{guard: guard{owner: t}}
}

// find returns the entry with the given identity, or nil.
func (d *dict) find(id identity) *entry {
	if d.index != nil {
		if i, ok := d.index[id]; ok {
			return &d.entries[i]
		}
		return nil
	}

	for i := range d.entries {
		if d.entries[i].id == id {
			return &d.entries[i]
		}
	}
	return nil
}

// get returns the value of a key, or nil.
func (d *dict) get(t *Thread, key Value) Value {
	if e := d.find(t.identify(key)); e != nil {
		return e.value
	}
	return nil
}

func (d *dict) set(t *Thread, key, value Value) (existed bool) {
	d.checkMutable(t)
	id := t.identify(key)
	if e := d.find(id); e != nil {
		e.value = value
		return true
	}

	t.Pay(1, entryPrice)
	if d.entries == nil {
		d.entries = make([]entry, 0, maxUnindexed/2)
	}
	if len(d.entries) == maxUnindexed {
		d.buildIndex()
	}

	if d.index != nil {
		d.index[id] = len(d.entries)
	}
	d.entries = append(d.entries, entry{id: id, key: key, value: value})
	d.size++
	return false
}

func (d *dict) buildIndex() {
	d.index = make(map[identity]int, maxUnindexed+1)
	for i, e := range d.entries {
		if e.id != nil {
			d.index[e.id] = i
		}
	}
}

// remove removes a key, and returns its value or nil.
func (d *dict) remove(t *Thread, key Value) Value {
	d.checkMutable(t)
	e := d.find(t.identify(key))
	if e == nil {
		return nil
	}

	value := e.value
	delete(d.index, e.id)
	*e = entry{}
	d.size--

	// This passes each entry only once, which the price of its insertion covers.
	for d.first < len(d.entries) && d.entries[d.first].id == nil {
		d.first++
	}
	return value
}

// all yields the keys and values. It pays for the gaps as well as for the entries.
func (d *dict) all(t *Thread) iter.Seq2[Value, Value] {
	return func(yield func(key, value Value) bool) {
		for _, e := range d.entries[d.first:] {
			t.Pay(1, stepPrice)
			if e.id != nil && !yield(e.key, e.value) {
				return
			}
		}
	}
}

// update adds the entries of a dict, or an iterable of pairs.
func (d *dict) update(t *Thread, from Value) {
	d.checkMutable(t)
	if other, ok := from.(*dict); ok {
		for key, value := range other.all(t) {
			d.set(t, key, value)
		}
		return
	}

	for item := range t.iterate(from) {
		pair := t.unpack(item, 2)
		d.set(t, pair[0], pair[1])
	}
}

func (d *dict) clone(t *Thread) *dict {
	clone := t.newDict()
	clone.update(t, d)
	return clone
}

func (t *Thread) missingKey(key Value) *failure {
	return failf("there is no key %s in the dict", t.describe(key))
}

var dictMethods = declare(Functions{
	"clear()":                      dictClear,
	"copy()":                       dictCopy,
	"get(key, default?, /)":        dictGet,
	"items()":                      dictItems,
	"keys()":                       dictKeys,
	"pop(key, default?, /)":        dictPop,
	"popitem()":                    dictPopItem,
	"setdefault(key, default?, /)": dictSetDefault,
	"update(pairs?, /, **kwargs)":  dictUpdate,
	"values()":                     dictValues,
})

func builtinDict(t *Thread, args Args) Value {
	args.receiver = t.newDict()
	dictUpdate(t, args)
	return args.receiver
}

func dictClear(t *Thread, args Args) Value {
	d := args.dict()
	d.checkMutable(t)
	*d = dict{guard: d.guard}
	return None
}

func dictCopy(t *Thread, args Args) Value {
	return args.dict().clone(t)
}

func dictGet(t *Thread, args Args) Value {
	if value := args.dict().get(t, args.Value(0)); value != nil {
		return value
	}
	return args.valueOr(1, None)
}

func dictItems(t *Thread, args Args) Value {
	items := t.newList(nil)
	for key, value := range args.dict().all(t) {
		items.append(t, t.Tuple(key, value))
	}
	return items
}

func dictKeys(t *Thread, args Args) Value {
	return t.newList(t.collect(args.dict()))
}

func dictPop(t *Thread, args Args) Value {
	if value := args.dict().remove(t, args.Value(0)); value != nil {
		return value
	}
	if !args.present(1) {
		panic(t.missingKey(args.Value(0)))
	}
	return args.Value(1)
}

func dictPopItem(t *Thread, args Args) Value {
	d := args.dict()
	if d.size == 0 {
		panic(args.failf("the dict is empty"))
	}

	key := d.entries[d.first].key
	return t.Tuple(key, d.remove(t, key))
}

func dictSetDefault(t *Thread, args Args) Value {
	d := args.dict()
	d.checkMutable(t)

	value := d.get(t, args.Value(0))
	if value == nil {
		value = args.valueOr(1, None)
		d.set(t, args.Value(0), value)
	}
	return value
}

func dictUpdate(t *Thread, args Args) Value {
	d := args.dict()
	if args.present(0) {
		d.update(t, args.Value(0))
	}
	d.update(t, args.surplusNamed())
	return None
}

func dictValues(t *Thread, args Args) Value {
	values := t.newList(nil)
	for _, value := range args.dict().all(t) {
		values.append(t, value)
	}
	return values
}
