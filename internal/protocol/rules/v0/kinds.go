package v0

import (
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// A kind reads and prints one field of Settings.
type kind interface {
	// read sets the field, or returns an error that says what is allowed.
	read(text string) error
	// text returns the field in canonical form.
	text() string
}

// integer is a multiple of step from low to high.
type integer struct {
	low, high, step int64
	field           *int
}

func (k integer) read(text string) error {
	allowed := badNumber.err(k.low, k.high)
	if k.step > 1 {
		allowed = badMultiple.err(k.step, k.low, k.high)
	}
	return k.readOr(text, allowed)
}

// readOr sets the field. If text is invalid, it returns allowed, which should describe the valid values.
func (k integer) readOr(text string, allowed error) error {
	n, err := strconv.ParseInt(text, 10, 64)
	plain := err == nil && isDecimal(strings.TrimPrefix(text, "-"))
	switch {
	case !plain && text != "" && text[0] >= '0' && text[0] <= '9':
		return notPlainDigits.err(allowed.Error())
	case !plain || n < k.low || n > k.high || n%k.step != 0:
		return allowed
	}
	*k.field = int(n)
	return nil
}

func (k integer) text() string { return strconv.Itoa(*k.field) }

// inRange returns a parser for an integer between low and high, such as a port or an epoch.
func inRange(low, high int64, to *int) func(text string) error {
	return func(text string) error { return integer{low, high, 1, to}.readOr(text, badRange.err(low, high)) }
}

// isDecimal reports whether s consists of digits, without a leading zero.
func isDecimal(s string) bool {
	return s != "" && strings.Trim(s, "0123456789") == "" && (s == "0" || s[0] != '0')
}

// size is a number of bytes from low to high, with or without a unit.
type size struct {
	low, high int64
	field     *int
}

func (k size) read(text string) error {
	n, err := ParseSize(text)
	if err != nil {
		return err
	}
	if n < k.low || n > min(k.high, math.MaxInt) {
		return badSize.err(SizeText(k.low), SizeText(k.high))
	}
	*k.field = int(n)
	return nil
}

func (k size) text() string { return SizeText(int64(*k.field)) }

var units = map[string]float64{
	"b": 1, "byte": 1, "bytes": 1,
	"kib": kib, "mib": mib, "gib": gib, "tib": tib, "ki": kib, "mi": mib, "gi": gib, "ti": tib,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
}

// ParseSize parses a number of bytes. It returns an error only for the mistakes that have their own text. For any
// other malformed size it returns 0, which no field allows.
func ParseSize(text string) (int64, error) {
	unit := strings.TrimLeft(text, "0123456789.")
	number := strings.TrimSuffix(text, unit)
	if unit == "" {
		if !isDecimal(number) {
			return 0, nil
		}
		n, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			return 0, sizeOverflows.err(number)
		}
		return n, nil
	}
	whole, _, _ := strings.Cut(number, ".")
	x, err := strconv.ParseFloat(number, 64)
	if err != nil || !isDecimal(whole) {
		return 0, nil
	}
	unit = unicode15.ToLower(unicode15.TrimSpace(unit))
	if len(unit) == 1 && strings.Contains("kmgt", unit) {
		unit = strings.ToUpper(unit)
		return 0, ambiguousUnit.err(number, unit, number, unit)
	}
	if bytes := x * units[unit]; bytes < math.MaxInt64 {
		return int64(bytes), nil
	}
	return 0, nil
}

// SizeText formats n in the largest unit that represents it exactly.
func SizeText(n int64) string {
	for _, unit := range []string{"GiB", "MiB", "KiB"} {
		if u := int64(units[unicode15.ToLower(unit)]); n >= u && n%u == 0 {
			return strconv.FormatInt(n/u, 10) + " " + unit
		}
	}
	return strconv.FormatInt(n, 10)
}

// identifier is the name of an application.
type identifier struct{ field *string }

var identifierPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,63}$`)

func (k identifier) read(text string) error {
	if !identifierPattern.MatchString(text) {
		return badName.err()
	}
	*k.field = text
	return nil
}

func (k identifier) text() string { return *k.field }

// authentication is a value of ClientAuth. It is case-insensitive.
type authentication struct{ field *string }

func (k authentication) read(text string) error {
	for _, word := range []string{noAuth, signature} {
		if unicode15.EqualFold(text, word) {
			*k.field = word
			return nil
		}
	}
	return badClientAuth.err()
}

func (k authentication) text() string { return *k.field }
