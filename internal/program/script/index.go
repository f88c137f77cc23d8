package script

import "math"

// index returns x[key].
func (t *Thread) index(x, key Value) Value {
	switch x := x.(type) {
	case *dict:
		value := x.get(t, key)
		if value == nil {
			panic(t.missingKey(key))
		}
		return value
	case *list:
		return x.items[position(x, key)]
	case tuple:
		return x[position(x, key)]
	case string:
		i := position(x, key)
		return x[i : i+1]
	case *intRange:
		return x.at(position(x, key))
	case *stringView:
		panic(x.needsList("cannot be indexed"))
	}
	panic(failf("%s cannot be indexed", aType(x)))
}

// setIndex performs x[key] = value.
func (t *Thread) setIndex(x, key, value Value) {
	switch x := x.(type) {
	case *dict:
		x.set(t, key, value)
	case *list:
		x.checkMutable(t)
		x.items[position(x, key)] = value
	default:
		panic(failf("only the elements of a list or dict can be assigned, not those of %s", aType(x)))
	}
}

// position checks an index into x. A negative one counts from the end.
func position(x, key Value) int64 {
	i, ok := key.(int64)
	if !ok {
		panic(failf("the index of %s must be an int, not %s", aType(x), aType(key)))
	}

	size := length(x)
	if i < -size || i >= size {
		panic(failf("the index %d is out of range for %s of length %d", i, aType(x), size))
	}
	if i < 0 {
		return i + size
	}
	return i
}

// slice returns x[from:to:step].
func (t *Thread) slice(x, from, to, step Value) Value {
	stride := sliceOperand(step, 1)
	if stride == 0 {
		panic(failf("the step of a slice cannot be 0"))
	}

	if items, ok := sequence(x); ok {
		start, count := stridedSpan(from, to, stride, len(items))
		t.Pay(count, stepPrice)
		picked := make([]Value, count)
		for i := range picked {
			picked[i] = items[start+int64(i)*stride]
		}
		return t.sequenceLike(x, picked)
	}

	if view, ok := x.(*stringView); ok {
		panic(view.needsList("cannot be sliced"))
	}

	text, ok := x.(string)
	if !ok {
		panic(failf("only a string, list or tuple can be sliced, not %s", aType(x)))
	}
	start, count := stridedSpan(from, to, stride, len(text))
	if stride == 1 {
		return text[start:][:count]
	}

	t.Pay(count, scanPrice)
	picked := make([]byte, count)
	for i := range picked {
		picked[i] = text[start+int64(i)*stride]
	}
	return string(picked)
}

// span returns the bounds that [from:to] selects in a sequence of the given size.
func span(from, to Value, size int) (start, end int) {
	start = clampIndex(sliceOperand(from, 0), size, 0, size)
	end = clampIndex(sliceOperand(to, math.MaxInt64), size, start, size)
	return start, end
}

// stridedSpan returns the first index that [from:to:stride] selects, and the number of elements.
func stridedSpan(from, to Value, stride int64, size int) (first int64, count int) {
	var start, end int
	if stride > 0 {
		start, end = span(from, to, size)
	} else {
		start = clampIndex(sliceOperand(from, math.MaxInt64), size, -1, size-1)
		end = clampIndex(sliceOperand(to, math.MinInt64), size, -1, start)
	}

	distance := magnitude(int64(end - start))
	return int64(start), int((distance + magnitude(stride) - 1) / magnitude(stride))
}

func sliceOperand(v Value, otherwise int64) int64 {
	switch v := v.(type) {
	case nil, noneType:
		return otherwise
	case int64:
		return v
	}
	panic(failf("a start, end or step must be an int or None, not %s", aType(v)))
}

// clampIndex counts a negative index from the end, and then moves it into the interval from least to most.
func clampIndex(i int64, size, least, most int) int {
	if i < 0 {
		i += int64(size)
	}
	return int(min(max(i, int64(least)), int64(most)))
}
