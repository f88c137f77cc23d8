package script

import (
	"math/bits"
	"strconv"
	"strings"
)

var (
	overflow       = failf("the result does not fit into an integer of 64 bits")
	divisionByZero = failf("division by zero")
	negativeShift  = failf("the count of a shift cannot be negative")
)

func addInts(a, b int64) int64 {
	sum := a + b
	if (sum > a) != (b > 0) {
		panic(overflow)
	}
	return sum
}

func subtractInts(a, b int64) int64 {
	difference := a - b
	if (difference < a) != (b > 0) {
		panic(overflow)
	}
	return difference
}

func multiplyInts(a, b int64) int64 {
	high, low := bits.Mul64(magnitude(a), magnitude(b))
	product, fits := withSign(low, (a < 0) != (b < 0))
	if high != 0 || !fits {
		panic(overflow)
	}
	return product
}

// divideInts rounds down, whereas Go rounds towards zero.
func divideInts(a, b int64) int64 {
	return multiplyDivide(a, 1, b)
}

// modulo returns a remainder with the sign of b.
func modulo(a, b int64) int64 {
	if b == 0 {
		panic(divisionByZero)
	}

	remainder := a % b
	if remainder != 0 && (remainder < 0) != (b < 0) {
		remainder += b
	}
	return remainder
}

// multiplyDivide returns a * b // divisor, with 128 bits for the product.
func multiplyDivide(a, b, divisor int64) int64 {
	if divisor == 0 {
		panic(divisionByZero)
	}

	high, low := bits.Mul64(magnitude(a), magnitude(b))
	if high >= magnitude(divisor) {
		panic(overflow)
	}
	quotient, remainder := bits.Div64(high, low, magnitude(divisor))

	negative := (a ^ b ^ divisor) < 0
	result, fits := withSign(quotient, negative)
	if !fits {
		panic(overflow)
	}
	if negative && remainder != 0 {
		return subtractInts(result, 1)
	}
	return result
}

func shiftLeft(a, count int64) int64 {
	if count < 0 {
		panic(negativeShift)
	}
	if (a<<count)>>count != a {
		panic(overflow)
	}
	return a << count
}

func shiftRight(a, count int64) int64 {
	if count < 0 {
		panic(negativeShift)
	}
	return a >> count
}

func magnitude(n int64) uint64 {
	if n < 0 {
		return -uint64(n)
	}
	return uint64(n)
}

func withSign(size uint64, negative bool) (n int64, fits bool) {
	if negative {
		return int64(-size), size <= 1<<63
	}
	return int64(size), size < 1<<63
}

func boolToInt(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

func builtinAbs(_ *Thread, args Args) Value {
	n := args.Int(0)
	return max(n, subtractInts(0, n))
}

func builtinDivmod(t *Thread, args Args) Value {
	return t.Tuple(divideInts(args.Int(0), args.Int(1)), modulo(args.Int(0), args.Int(1)))
}

func builtinMuldiv(_ *Thread, args Args) Value {
	return multiplyDivide(args.Int(0), args.Int(1), args.Int(2))
}

func builtinPow(t *Thread, args Args) Value {
	base := args.Int(0)
	exponent := args.Int(1)
	if exponent < 0 {
		panic(args.failf("the exponent cannot be negative, but is %d", exponent))
	}

	result := int64(1)
	for bit := bits.Len64(uint64(exponent)) - 1; bit >= 0; bit-- {
		t.Pay(1, stepPrice)
		result = multiplyInts(result, result)
		if (exponent>>bit)&1 == 1 {
			result = multiplyInts(result, base)
		}
	}
	return result
}

func builtinInt(t *Thread, args Args) Value {
	// The decoders take their default as the second argument, so authors expect that here too.
	base, isInt := args.valueOr(1, int64(10)).(int64)
	if !isInt || base < 0 || base == 1 || base > 36 {
		given := t.describe(args.Value(1))
		panic(args.failf("the base must be 0 or from 2 to 36, not %s; for a default, write default=%s", given, given))
	}

	switch x := args.Value(0).(type) {
	case string:
		t.Pay(len(x), scanPrice)
		if n, ok := parseInt(x, int(base)); ok {
			return n
		}

		if base == 0 {
			return args.defaultOrFail(2, x, "is not an integer literal of at most 64 bits; "+
				"0 is the base here, so for a default, write default=0")
		}
		return args.defaultOrFail(2, x, "is not an integer of at most 64 bits")
	case int64:
		if !args.present(1) {
			return x
		}
	case bool:
		if !args.present(1) {
			return boolToInt(x)
		}
	case *decimal:
		return args.defaultOrFail(2, x.text, "is a decimal; convert it with pbft.parse_decimal")
	}

	if !args.present(2) {
		panic(args.failf("x must be a string, not %s", aType(args.Value(0))))
	}
	return args.Value(2)
}

var basePrefixes = map[string]int{"0b": 2, "0B": 2, "0o": 8, "0O": 8, "0x": 16, "0X": 16}

// parseInt reads a sign, a prefix that matches the base, and digits. With base 0, the prefix chooses the base.
func parseInt(text string, base int) (n int64, ok bool) {
	digits, negative := strings.CutPrefix(text, "-")
	if !negative {
		digits = strings.TrimPrefix(text, "+")
	}

	prefixBase, hasPrefix := basePrefixes[digits[:min(2, len(digits))]]
	if hasPrefix && (base == 0 || base == prefixBase) {
		base = prefixBase
		digits = digits[2:]
	}
	if base == 0 {
		// As in a literal, a leading zero is refused, because it could be taken to mean octal.
		if strings.HasPrefix(digits, "0") && strings.TrimLeft(digits, "0") != "" {
			return 0, false
		}
		base = 10
	}

	size, err := strconv.ParseUint(digits, base, 64)
	if err != nil {
		return 0, false
	}
	return withSign(size, negative)
}
