package script

import "fmt"

// A Value is [None], a bool, an int64, a string, a [*Function], or one of this package's own types. Note that an int
// is not a Value. A nil Value stands for an unassigned variable or an omitted argument, and programs never see it.
type Value = any

type noneType struct{}

// None is Starlark's None.
var None Value = noneType{}

// TypeOf returns what the built-in function type returns.
func TypeOf(v Value) string {
	switch v := v.(type) {
	case noneType:
		return "NoneType"
	case bool:
		return "bool"
	case int64:
		return "int"
	case *decimal:
		return "decimal"
	case string:
		return "string"
	case *list:
		return "list"
	case tuple:
		return "tuple"
	case *dict:
		return "dict"
	case *intRange:
		return "range"
	case *stringView:
		if v.codePoints {
			return "string.codepoints"
		}
		return "string.elems"
	case *Function:
		if v.native != nil {
			return "builtin_function_or_method"
		}
		return "function"
	}
	panic(fmt.Sprintf("script: %T is not a value", v))
}

// aType names the type of a value in a sentence.
func aType(v Value) string {
	switch v.(type) {
	case nil, noneType:
		return "None"
	case int64:
		return "an int"
	case *Function:
		return "a function"
	}
	return "a " + TypeOf(v)
}

func truth(v Value) bool {
	switch v := v.(type) {
	case bool:
		return v
	case noneType:
		return false
	case int64:
		return v != 0
	case *decimal:
		return v.sign != 0
	case *Function, *stringView:
		return true
	}
	return length(v) > 0
}

func length(v Value) int64 {
	switch v := v.(type) {
	case string:
		return int64(len(v))
	case *list:
		return int64(len(v.items))
	case tuple:
		return int64(len(v))
	case *dict:
		return int64(v.size)
	case *intRange:
		return v.count
	case *stringView:
		panic(v.needsList("has no length"))
	}
	panic(failf("%s has no length", aType(v)))
}

// A guard decides whether a list or dict may change. Only the thread that created it may change it, so everything that
// the top level has made is frozen without being traversed.
type guard struct {
	owner *Thread
	loops int // loops counts the owner's iterations in progress.
}

// beginLoop forbids changes until endLoop. Other threads leave the count alone, because they may run concurrently, and
// cannot change the collection anyway.
func (g *guard) beginLoop(t *Thread) {
	if g.owner == t {
		g.loops++
	}
}

func (g *guard) endLoop(t *Thread) {
	if g.owner == t {
		g.loops--
	}
}

func (g *guard) checkMutable(t *Thread) {
	if g.owner != t {
		panic(failf("a list or dict that the top level created is constant; change a copy, or keep the data in the state"))
	}
	if g.loops > 0 {
		panic(failf("a list or dict cannot change during a loop over it; loop over a copy, such as list(x)"))
	}
}

// transform applies f to each element, in order.
func transform[From, To any](items []From, f func(From) To) []To {
	results := make([]To, len(items))
	for i, item := range items {
		results[i] = f(item)
	}
	return results
}
