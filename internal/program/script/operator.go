package script

import (
	"slices"
	"strings"

	"go.starlark.net/syntax"
)

// An operator implements a binary operator whose operands have both been evaluated.
type operator func(t *Thread, x, y Value) Value

var binaryOperators = map[syntax.Token]operator{
	syntax.EQL:    func(t *Thread, x, y Value) Value { return t.equal(x, y) },
	syntax.NEQ:    func(t *Thread, x, y Value) Value { return !t.equal(x, y) },
	syntax.LT:     func(t *Thread, x, y Value) Value { return t.compare(x, y) < 0 },
	syntax.LE:     func(t *Thread, x, y Value) Value { return t.compare(x, y) <= 0 },
	syntax.GT:     func(t *Thread, x, y Value) Value { return t.compare(x, y) > 0 },
	syntax.GE:     func(t *Thread, x, y Value) Value { return t.compare(x, y) >= 0 },
	syntax.IN:     func(t *Thread, x, y Value) Value { return t.contains(y, x) },
	syntax.NOT_IN: func(t *Thread, x, y Value) Value { return !t.contains(y, x) },

	syntax.PLUS:       arithmetic("+", addInts, concatenate),
	syntax.MINUS:      arithmetic("-", subtractInts, nil),
	syntax.STAR:       arithmetic("*", multiplyInts, repeat),
	syntax.SLASHSLASH: arithmetic("//", divideInts, nil),
	syntax.PERCENT:    arithmetic("%", modulo, interpolate),
	syntax.LTLT:       arithmetic("<<", shiftLeft, nil),
	syntax.GTGT:       arithmetic(">>", shiftRight, nil),
	syntax.AMP:        arithmetic("&", func(a, b int64) int64 { return a & b }, nil),
	syntax.PIPE:       arithmetic("|", func(a, b int64) int64 { return a | b }, unite),
	syntax.CIRCUMFLEX: arithmetic("^", func(a, b int64) int64 { return a ^ b }, nil),
}

var augmentedOperators = map[syntax.Token]operator{
	syntax.PLUS_EQ:       arithmetic("+", addInts, concatenateInPlace),
	syntax.PIPE_EQ:       arithmetic("|", func(a, b int64) int64 { return a | b }, uniteInPlace),
	syntax.MINUS_EQ:      binaryOperators[syntax.MINUS],
	syntax.STAR_EQ:       binaryOperators[syntax.STAR],
	syntax.SLASHSLASH_EQ: binaryOperators[syntax.SLASHSLASH],
	syntax.PERCENT_EQ:    binaryOperators[syntax.PERCENT],
	syntax.LTLT_EQ:       binaryOperators[syntax.LTLT],
	syntax.GTGT_EQ:       binaryOperators[syntax.GTGT],
	syntax.AMP_EQ:        binaryOperators[syntax.AMP],
	syntax.CIRCUMFLEX_EQ: binaryOperators[syntax.CIRCUMFLEX],
}

var unaryOperators = map[syntax.Token]func(x Value) Value{
	syntax.NOT:   func(x Value) Value { return !truth(x) },
	syntax.PLUS:  func(x Value) Value { return intOperand("+", x) },
	syntax.MINUS: func(x Value) Value { return subtractInts(0, intOperand("-", x)) },
	syntax.TILDE: func(x Value) Value { return ^intOperand("~", x) },
}

func intOperand(symbol string, x Value) int64 {
	n, ok := x.(int64)
	if !ok {
		panic(failf("cannot apply %s to %s", symbol, aType(x)))
	}
	return n
}

// arithmetic returns an operator on integers. If it also has a meaning for other types, onOthers implements that, and
// returns nil for operands that do not suit it.
func arithmetic(symbol string, onInts func(a, b int64) int64, onOthers operator) operator {
	return func(t *Thread, x, y Value) Value {
		if a, ok := x.(int64); ok {
			if b, ok := y.(int64); ok {
				return onInts(a, b)
			}
		}

		if onOthers != nil {
			if result := onOthers(t, x, y); result != nil {
				return result
			}
		}
		panic(failf("cannot apply %s to %s and %s", symbol, aType(x), aType(y)))
	}
}

func concatenate(t *Thread, x, y Value) Value {
	switch x := x.(type) {
	case string:
		if y, ok := y.(string); ok {
			t.Pay(1, stepPrice)
			t.Pay(len(x)+len(y), copyPrice)
			return x + y
		}
	case *list:
		if y, ok := y.(*list); ok {
			return t.newList(t.concat(x.items, y.items))
		}
	case tuple:
		if y, ok := y.(tuple); ok {
			return tuple(t.concat(x, y))
		}
	}
	return nil
}

// concatenateInPlace implements +=, which extends a list where it is, so that its aliases see the change.
func concatenateInPlace(t *Thread, x, y Value) Value {
	l, ok := x.(*list)
	if !ok {
		return concatenate(t, x, y)
	}

	l.append(t, t.collect(y)...)
	return l
}

func repeat(t *Thread, x, y Value) Value {
	if _, countFirst := x.(int64); countFirst {
		x, y = y, x
	}
	count, ok := y.(int64)
	if !ok {
		return nil
	}
	times := boundedCount(count)

	if text, ok := x.(string); ok {
		t.Pay(times, len(text)*copyPrice)
		return strings.Repeat(text, times)
	}
	if items, ok := sequence(x); ok {
		t.Pay(times, len(items)*stepPrice)
		return t.sequenceLike(x, slices.Repeat(items, times))
	}
	return nil
}

func unite(t *Thread, x, y Value) Value {
	d, ok := x.(*dict)
	if !ok {
		return nil
	}
	return uniteInPlace(t, d.clone(t), y)
}

func uniteInPlace(t *Thread, x, y Value) Value {
	d, ok := x.(*dict)
	if !ok || TypeOf(y) != "dict" {
		return nil
	}

	d.update(t, y)
	return d
}
