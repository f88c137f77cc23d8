package rules

import (
	"math"
	"regexp"
	"strconv"

	"github.com/pbft-go/pbft/internal/protocol/rules/v0"
)

// A kind reads and prints one field of Settings.
type kind interface {
	// read sets the field, and reports whether text is a valid value in canonical form.
	read(text string) bool
	// text returns the field in canonical form.
	text() string
	// requirement describes the valid values.
	requirement() string
}

// integer is a multiple of step from low to high.
type integer struct {
	low, high, step int64
	field           *int
}

func (k integer) read(text string) bool {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < k.low || n > k.high || n%k.step != 0 {
		return false
	}
	*k.field = int(n)
	return k.text() == text
}

func (k integer) text() string { return strconv.Itoa(*k.field) }

func (k integer) requirement() string {
	if k.step > 1 {
		return aMultiple.With(k.step, k.low, k.high)
	}
	return aNumber.With(k.low, k.high)
}

// size is a number of bytes from low to high, written in the largest of the units GiB, MiB and KiB that divides it.
type size struct {
	low, high int64
	field     *int
}

func (k size) read(text string) bool {
	n, err := v0.ParseSize(text)
	if err != nil || n < k.low || n > min(k.high, math.MaxInt) {
		return false
	}
	*k.field = int(n)
	return k.text() == text
}

func (k size) text() string        { return v0.SizeText(int64(*k.field)) }
func (k size) requirement() string { return aSize.With(v0.SizeText(k.low), v0.SizeText(k.high)) }

// identifier is the name of an application.
type identifier struct{ field *string }

var identifierPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,63}$`)

func (k identifier) read(text string) bool {
	*k.field = text
	return identifierPattern.MatchString(text)
}

func (k identifier) text() string        { return *k.field }
func (k identifier) requirement() string { return aName.With() }

// authentication is a value of ClientAuth.
type authentication struct{ field *string }

func (k authentication) read(text string) bool {
	*k.field = text
	return text == noAuth || text == signature
}

func (k authentication) text() string        { return *k.field }
func (k authentication) requirement() string { return anAuthentication.With() }
