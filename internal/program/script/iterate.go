package script

import (
	"iter"
	"unicode/utf8"
)

// iterate yields the elements of an iterable, and pays for each. Meanwhile, the iterable cannot change.
func (t *Thread) iterate(iterable Value) iter.Seq[Value] {
	return func(yield func(Value) bool) {
		c := t.openCursor(iterable)
		for item := c.next(t); item != nil; item = c.next(t) {
			if !yield(item) {
				break
			}
		}
		c.close(t)
	}
}

// A cursor is a position in an iterable.
type cursor struct {
	iterable Value
	guard    *guard // guard is nil if the iterable is immutable.
	position int
}

func (t *Thread) openCursor(iterable Value) cursor {
	t.Pay(2, stepPrice)
	c := cursor{iterable: iterable}

	switch v := iterable.(type) {
	case tuple, *intRange, *stringView:
		return c
	case *list:
		c.guard = &v.guard
	case *dict:
		c.guard = &v.guard
		c.position = v.first
	case string:
		panic(failf("a string is not iterable; use its method codepoints() or split(), or elems() for bytes"))
	default:
		panic(failf("%s is not iterable", aType(v)))
	}

	c.guard.beginLoop(t)
	return c
}

func (c *cursor) close(t *Thread) {
	if c.guard != nil {
		c.guard.endLoop(t)
	}
}

// next returns the next element, or nil at the end.
func (c *cursor) next(t *Thread) Value {
	t.Pay(1, stepPrice)

	var item Value
	width := 1
	switch v := c.iterable.(type) {
	case *intRange:
		if int64(c.position) < v.count {
			item = v.at(int64(c.position))
		}
	case *stringView:
		item, width = v.at(c.position)
	case *dict:
		for c.position < len(v.entries) && v.entries[c.position].id == nil {
			t.Pay(1, stepPrice)
			c.position++
		}
		if c.position < len(v.entries) {
			item = v.entries[c.position].key
		}
	default:
		if items, _ := sequence(v); c.position < len(items) {
			item = items[c.position]
		}
	}

	c.position += width
	return item
}

// collect returns the elements of an iterable in a new slice.
func (t *Thread) collect(iterable Value) []Value {
	if items, ok := sequence(iterable); ok {
		return t.concat(items, nil)
	}

	var items []Value
	for item := range t.iterate(iterable) {
		t.Pay(1, appendPrice)
		items = append(items, item)
	}
	return items
}

// unpack is like collect, but requires an exact number of elements.
func (t *Thread) unpack(iterable Value, count int) []Value {
	items := t.collect(iterable)
	if len(items) != count {
		panic(failf("expected %s, but got %d", plural(count, "value"), len(items)))
	}
	return items
}

// A stringView is the iterable that a method such as elems returns.
type stringView struct {
	text       string
	method     string
	codePoints bool // codePoints means that an element is a code point, and not a byte.
	numeric    bool // numeric means that an element is an int, and not a string.
}

// viewMethod returns the method that makes views of the given kind.
func viewMethod(kind stringView) Body {
	return func(_ *Thread, args Args) Value {
		view := kind
		view.text = args.text()
		view.method = args.signature.name
		return &view
	}
}

// needsList returns the failure for treating the view as a sequence.
func (v *stringView) needsList(complaint string) *failure {
	return failf("%s %s; write list(text.%s())", aType(v), complaint, v.method)
}

// at returns the element at an offset and its width in bytes, or nil at the end.
func (v *stringView) at(offset int) (item Value, width int) {
	rest := v.text[offset:]
	switch {
	case rest == "":
		return nil, 0
	case v.codePoints:
		r, size := utf8.DecodeRuneInString(rest)
		if v.numeric {
			return int64(r), size
		}
		return string(r), size
	case v.numeric:
		return int64(rest[0]), 1
	}
	return rest[:1], 1
}
