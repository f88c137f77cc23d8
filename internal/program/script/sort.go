package script

// A keyedValue is a value with the key by which it is sorted.
type keyedValue struct {
	key   Value
	value Value
}

// A direction is the sign by which the result of a comparison is multiplied.
type direction int

const (
	ascending  direction = 1
	descending direction = -1
)

// sort is a stable merge sort. Go's own may change which pairs it compares, and so change the fuel or the error.
func (t *Thread) sort(items []keyedValue, order direction) {
	t.Pay(len(items), stepPrice)
	t.mergeSort(items, make([]keyedValue, len(items)/2), order)
}

func (t *Thread) mergeSort(items, scratch []keyedValue, order direction) {
	if len(items) < 2 {
		return
	}

	middle := len(items) / 2
	t.mergeSort(items[:middle], scratch, order)
	t.mergeSort(items[middle:], scratch, order)

	// Once the left half is used up, the rest of the right half is already in place.
	left := append(scratch[:0], items[:middle]...)
	right := items[middle:]
	for i := 0; len(left) > 0; i++ {
		if len(right) > 0 && t.precedes(right[0].key, left[0].key, order) {
			items[i] = right[0]
			right = right[1:]
		} else {
			items[i] = left[0]
			left = left[1:]
		}
	}
}

func (t *Thread) precedes(x, y Value, order direction) bool {
	return int(order)*t.compare(x, y) < 0
}

// withKeys pairs each element with its key. The argument at keyIndex is the function that computes keys, if any.
func (t *Thread) withKeys(iterable Value, args Args, keyIndex int) []keyedValue {
	var keyFunction *Function
	if args.present(keyIndex) {
		keyFunction = argument[*Function](args, keyIndex, "a function")
	}

	var items []keyedValue
	for value := range t.iterate(iterable) {
		t.Pay(2, appendPrice)
		key := value
		if keyFunction != nil {
			key = t.call(keyFunction, nil, []Value{value}, nil)
		}
		items = append(items, keyedValue{key: key, value: value})
	}
	return items
}

// sorted returns the elements in order. The arguments key and reverse begin at keyIndex.
func (t *Thread) sorted(iterable Value, args Args, keyIndex int) []Value {
	order := ascending
	if args.present(keyIndex+1) && args.Bool(keyIndex+1) {
		order = descending
	}

	items := t.withKeys(iterable, args, keyIndex)
	t.sort(items, order)
	return transform(items, func(item keyedValue) Value { return item.value })
}

func builtinSorted(t *Thread, args Args) Value {
	return t.newList(t.sorted(args.Value(0), args, 1))
}

func listSort(t *Thread, args Args) Value {
	l := args.list()
	l.checkMutable(t)
	l.items = t.sorted(l, args, 0)
	return None
}

// firstInOrder returns the function min or max. The earliest of several equal elements wins.
func firstInOrder(order direction) Body {
	return func(t *Thread, args Args) Value {
		var candidates Value = args.surplus()
		if len(args.surplus()) == 1 {
			candidates = args.surplus()[0]
		}

		items := t.withKeys(candidates, args, 0)
		if len(items) == 0 {
			if !args.present(1) {
				panic(args.failf("there are no values to choose from"))
			}
			return args.Value(1)
		}

		best := items[0]
		for _, item := range items[1:] {
			if t.precedes(item.key, best.key, order) {
				best = item
			}
		}
		return best.value
	}
}
