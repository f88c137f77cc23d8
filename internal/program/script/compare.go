package script

import (
	"cmp"
	"strings"
)

// equal reports whether x == y. Only numbers can be equal to a value of another type, so True differs from 1.
func (t *Thread) equal(x, y Value) bool {
	t.Pay(1, stepPrice)

	switch x := x.(type) {
	case string:
		other, ok := y.(string)
		t.Pay(min(len(x), len(other)), copyPrice)
		return ok && x == other
	case *list:
		other, ok := y.(*list)
		return ok && t.equalItems(x.items, other.items)
	case tuple:
		other, ok := y.(tuple)
		return ok && t.equalItems(x, other)
	case *dict:
		other, ok := y.(*dict)
		return ok && t.equalDicts(x, other)
	case *intRange:
		other, ok := y.(*intRange)
		return ok && x.equal(other)
	case *stringView:
		other, ok := y.(*stringView)
		return ok && x.method == other.method && t.equal(x.text, other.text)
	}

	if order, ok := t.compareDecimals(x, y); ok {
		return order == 0
	}
	return x == y
}

func (t *Thread) equalItems(x, y []Value) bool {
	t.descend()
	defer t.ascend()

	return len(x) == len(y) && t.commonPrefix(x, y) == len(x)
}

// commonPrefix counts the leading elements that are equal.
func (t *Thread) commonPrefix(x, y []Value) int {
	count := 0
	for count < min(len(x), len(y)) && t.equal(x[count], y[count]) {
		count++
	}
	return count
}

func (t *Thread) equalDicts(x, y *dict) bool {
	t.descend()
	defer t.ascend()

	if x.size != y.size {
		return false
	}
	for key, value := range x.all(t) {
		other := y.get(t, key)
		if other == nil || !t.equal(value, other) {
			return false
		}
	}
	return true
}

// compare returns -1, 0 or +1, according to the order of two numbers, or of two values of the same type.
func (t *Thread) compare(x, y Value) int {
	t.Pay(1, stepPrice)

	switch x := x.(type) {
	case int64:
		if y, ok := y.(int64); ok {
			return cmp.Compare(x, y)
		}
	case bool:
		if y, ok := y.(bool); ok {
			return cmp.Compare(boolToInt(x), boolToInt(y))
		}
	case string:
		if y, ok := y.(string); ok {
			t.Pay(min(len(x), len(y)), copyPrice)
			return strings.Compare(x, y)
		}
	case *list:
		if y, ok := y.(*list); ok {
			return t.compareItems(x.items, y.items)
		}
	case tuple:
		if y, ok := y.(tuple); ok {
			return t.compareItems(x, y)
		}
	}

	if order, ok := t.compareDecimals(x, y); ok {
		return order
	}
	panic(failf("there is no order between %s and %s", aType(x), aType(y)))
}

// compareItems lets the first unequal pair decide. The elements before it need not have an order.
func (t *Thread) compareItems(x, y []Value) int {
	t.descend()
	defer t.ascend()

	if i := t.commonPrefix(x, y); i < min(len(x), len(y)) {
		return t.compare(x[i], y[i])
	}
	return cmp.Compare(len(x), len(y))
}

// contains reports whether item is in container.
func (t *Thread) contains(container, item Value) bool {
	switch container := container.(type) {
	case *dict:
		return container.get(t, item) != nil
	case *list:
		return t.locate(container.items, item) >= 0
	case tuple:
		return t.locate(container, item) >= 0
	case string:
		if part, ok := item.(string); ok {
			t.payForSearch(container, part)
			return strings.Contains(container, part)
		}
	case *intRange:
		if n, ok := item.(int64); ok {
			return container.contains(n)
		}
	}
	panic(failf("cannot look for %s in %s", aType(item), aType(container)))
}
