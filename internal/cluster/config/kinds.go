package config

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// integer is an integer between low and high that is a multiple of step.
type integer struct {
	low, high, step int64
	field           *int
}

func (k integer) read(v scalar) error {
	n, err := v.decimal()
	if err != nil || n < k.low || n > k.high || n%k.step != 0 {
		r := v.mustBeBetween(k.low, k.high)
		if k.step > 1 {
			r.must = fmt.Sprintf("be a multiple of %d between %d and %d", k.step, k.low, k.high)
		}
		return r
	}
	*k.field = int(n)
	return nil
}

func (k integer) text() string { return strconv.Itoa(*k.field) }

// mustBeBetween returns the requirement for an integer in a range. It adds advice if v looks like a number in an
// unsupported notation, such as 010 or 1,000.
func (v scalar) mustBeBetween(low, high int64) requirement {
	if isDecimal(strings.TrimPrefix(v.text, "-")) {
		return must("be between %d and %d", low, high)
	}
	r := must("be a whole number between %d and %d", low, high)
	if v.text != "" && v.text[0] >= '0' && v.text[0] <= '9' {
		return r.withAdvice("write it in plain digits, without separators or leading zeros")
	}
	return r
}

// size is a number of bytes, with or without a unit.
type size struct {
	low, high int64
	field     *int
}

func (k size) read(v scalar) error {
	n, err := v.bytes()
	if err != nil && !errors.Is(err, errKind) {
		return err
	}
	if err != nil || n < k.low || n > min(k.high, math.MaxInt) {
		r := must("be between %s and %s", bytesText(k.low), bytesText(k.high))
		if err != nil {
			return r.withAdvice("write a number of bytes, or use one of the units KiB, MiB, GiB, KB, MB and GB")
		}
		return r
	}
	*k.field = int(n)
	return nil
}

func (k size) text() string { return bytesText(int64(*k.field)) }

// bytesText formats n in the largest unit that represents it exactly.
func bytesText(n int64) string {
	for _, unit := range []string{"GiB", "MiB", "KiB"} {
		if u := int64(units[strings.ToLower(unit)]); n >= u && n%u == 0 {
			return strconv.FormatInt(n/u, 10) + " " + unit
		}
	}
	return strconv.FormatInt(n, 10)
}

// percent is a percentage, with or without a percent sign.
type percent struct {
	low, high float64
	field     *float64
}

func (k percent) read(v scalar) error {
	x, err := scalar{text: strings.TrimSpace(strings.TrimSuffix(v.text, "%"))}.float()
	if err != nil || !(x >= k.low && x <= k.high) { // The negated form also rejects NaN.
		return must("be a number between %v and %v", k.low, k.high)
	}
	*k.field = x
	return nil
}

func (k percent) text() string {
	return strconv.FormatFloat(*k.field, 'f', -1, 64)
}

// seconds is a duration; in the file, a number without a unit means seconds.
type seconds struct {
	low, high time.Duration
	field     *time.Duration
}

func (k seconds) read(v scalar) error {
	d, err := v.duration()
	if err != nil || d < k.low || d > k.high {
		return must("be between %v and %v seconds", k.low.Seconds(), k.high.Seconds()).
			withAdvice("write a number of seconds, or add a unit, as in 500 ms, 2 s or 1 min")
	}
	*k.field = d
	return nil
}

func (k seconds) text() string {
	return strconv.FormatFloat(k.field.Seconds(), 'f', -1, 64)
}

// word is a plain string. The string-valued kinds embed it.
type word struct{ field *string }

func (w word) text() string { return *w.field }

// choice is one of several words.
type choice struct {
	allowed []string
	word
}

func (k choice) read(v scalar) error {
	for _, w := range k.allowed {
		if strings.EqualFold(v.text, w) {
			*k.field = w
			return nil
		}
	}
	return must("be %s", strings.Join(k.allowed, " or "))
}

// optOut is a switch that is normally on. Its field is set if it is off.
type optOut struct{ off *bool }

func (k optOut) read(v scalar) error {
	switch strings.ToLower(v.text) {
	case "on", "true", "yes", "1":
		*k.off = false
	case "off", "false", "no", "0":
		*k.off = true
	default:
		return must("be on or off")
	}
	return nil
}

func (k optOut) text() string {
	if *k.off {
		return "off"
	}
	return "on"
}

// name is an identifier, such as the name of an application.
type name struct{ word }

// maxName is the maximum length of a name, in bytes.
const maxName = 64

func (k name) read(v scalar) error {
	if !isName(v.text) {
		return must("begin with a letter and consist of at most %d letters, digits, '_', '-' and '.'", maxName)
	}
	*k.field = v.text
	return nil
}

func isName(s string) bool {
	for i, r := range s {
		letter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		if !letter && (i == 0 || !strings.ContainsRune("0123456789_-.", r)) {
			return false
		}
	}
	return s != "" && len(s) <= maxName
}

// address is a host name or an IP address to listen on, or empty.
type address struct{ word }

func (k address) read(v scalar) error {
	host, _, ok := parseHost(v.text)
	if !ok && v.text != "" {
		return must("be a host name or an IP address of this machine, without a port").
			withAdvice("0.0.0.0 stands for all of its addresses")
	}
	*k.field = host
	return nil
}

// path is the path of a file or directory.
type path struct{ word }

func (k path) read(v scalar) error {
	if v.text == "" || strings.ContainsRune(v.raw, 0) {
		return must("be the path of a directory")
	}
	*k.field = v.raw
	return nil
}

// sizeOrAll is a number of bytes, or the word all.
type sizeOrAll struct{ size }

const allWord = "all"

func (k sizeOrAll) read(v scalar) error {
	if strings.EqualFold(v.text, allWord) {
		*k.field = All
		return nil
	}
	err := k.size.read(v)
	if r, ok := errors.AsType[requirement](err); ok {
		r.must += ", or be the word " + allWord
		return r
	}
	return err
}

func (k sizeOrAll) text() string {
	if *k.field == All {
		return allWord
	}
	return k.size.text()
}
