package script

import (
	"cmp"
	"strconv"
	"strings"
)

// A decimal is a number from JSON that is not an int, because it has a fraction, an exponent, or more than 64 bits. It
// keeps its spelling, and compares exactly with other numbers. There is no arithmetic on it.
//
// Its value is sign × 0.digits × 10^point.
type decimal struct {
	text   string
	sign   int
	digits string // digits neither begins nor ends with a zero, and so is empty for the number zero.
	point  int64
}

const (
	// maxExponentDigits keeps all calculations with exponents far from an overflow.
	maxExponentDigits = 9
	// maxIntDigits is the number of digits in the largest int.
	maxIntDigits = 19
)

// cutDigits splits a text after its leading digits.
func cutDigits(text string) (digits, rest string) {
	rest = trimLeft(text, isASCIIDigit)
	return text[:len(text)-len(rest)], rest
}

// readDecimal returns the number with which a text begins, or nil if that is malformed. The syntax is JSON's, except
// that leading zeros are allowed. The caller must have paid for examining the text.
func (t *Thread) readDecimal(text string) *decimal {
	t.Pay(4, stepPrice)
	unsigned, negative := strings.CutPrefix(text, "-")
	whole, rest := cutDigits(unsigned)

	fraction := ""
	rest, hasPoint := strings.CutPrefix(rest, ".")
	if hasPoint {
		fraction, rest = cutDigits(rest)
	}
	exponent, rest, ok := cutExponent(rest)
	if !ok || whole == "" || (hasPoint && fraction == "") {
		return nil
	}

	d := &decimal{text: text[:len(text)-len(rest)]}
	significant := strings.TrimLeft(whole+fraction, "0")
	if significant == "" {
		return d
	}

	d.digits = strings.TrimRight(significant, "0")
	d.point = exponent + int64(len(significant)-len(fraction))
	d.sign = 1
	if negative {
		d.sign = -1
	}
	return d
}

// cutExponent reads an exponent such as e-7, if the text begins with one.
func cutExponent(text string) (exponent int64, rest string, ok bool) {
	letter, signed := cutOneOf(text, "eE")
	if letter == 0 {
		return 0, text, true
	}

	_, unsigned := cutOneOf(signed, "+-")
	digits, rest := cutDigits(unsigned)
	if len(digits) > maxExponentDigits {
		return 0, text, false
	}

	exponent, err := strconv.ParseInt(signed[:len(signed)-len(rest)], 10, 64)
	return exponent, rest, err == nil
}

// asDecimal converts a number, and returns nil for any other value.
func (t *Thread) asDecimal(v Value) *decimal {
	if n, ok := v.(int64); ok {
		return t.readDecimal(strconv.FormatInt(n, 10))
	}
	d, _ := v.(*decimal)
	return d
}

// compareDecimals orders two numbers of which at least one is a decimal. It reports false for any other values, and
// costs nothing unless there is a decimal.
func (t *Thread) compareDecimals(x, y Value) (order int, ok bool) {
	_, left := x.(*decimal)
	_, right := y.(*decimal)
	if !left && !right {
		return 0, false
	}

	a := t.asDecimal(x)
	b := t.asDecimal(y)
	if a == nil || b == nil {
		return 0, false
	}

	t.Pay(min(len(a.digits), len(b.digits)), copyPrice)
	bySize := cmp.Or(cmp.Compare(a.point, b.point), strings.Compare(a.digits, b.digits))
	return cmp.Or(cmp.Compare(a.sign, b.sign), a.sign*bySize), true
}

// Scale multiplies a number, or a string that spells one, by 10 to the power of places. It reports false unless the
// result is exactly an int.
func (t *Thread) Scale(v Value, places uint8) (n int64, ok bool) {
	d := t.asDecimal(v)
	if text, isString := v.(string); isString {
		t.Pay(len(text), 2*scanPrice)
		if d = t.readDecimal(text); d != nil && len(d.text) < len(text) {
			return 0, false
		}
	}
	if d == nil || d.sign == 0 {
		return 0, d != nil
	}

	width := d.point + int64(places)
	if width < int64(len(d.digits)) || width > maxIntDigits {
		return 0, false
	}

	// So few digits always fit into 64 bits without a sign.
	size, _ := strconv.ParseUint(d.digits+strings.Repeat("0", int(width)-len(d.digits)), 10, 64)
	return withSign(size, d.sign < 0)
}

// Describe returns the beginning of a value's repr, for an error message.
func (t *Thread) Describe(v Value) string {
	return t.describe(v)
}
