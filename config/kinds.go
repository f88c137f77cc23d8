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
		what := "whole number"
		if k.step > 1 {
			what = fmt.Sprintf("multiple of %d", k.step)
		}
		return fmt.Errorf("allowed is a %s from %d to %d%s", what, k.low, k.high, v.inDigits(err))
	}
	*k.field = int(n)
	return nil
}

func (k integer) text() string { return strconv.Itoa(*k.field) }

// inDigits returns a hint to append to the error if v is a number in an unsupported notation, such as 010 or 1,000.
func (v scalar) inDigits(err error) string {
	if err == nil || v.text == "" || v.text[0] < '0' || v.text[0] > '9' {
		return ""
	}
	return ", in plain digits"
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
		return fmt.Errorf("allowed are %s to %s: a number of bytes, or one with KiB, MiB, GiB, KB, MB or GB behind it",
			bytesText(k.low), bytesText(k.high))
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
	if err != nil || !(x >= k.low && x <= k.high) { // also refuses NaN
		return fmt.Errorf("allowed is a number from %v to %v", k.low, k.high)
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
		return fmt.Errorf("allowed are %v to %v seconds: a number of them, or one with a unit as in 500 ms, 2 s or 1 min",
			k.low.Seconds(), k.high.Seconds())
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
	return fmt.Errorf("allowed is %s", strings.Join(k.allowed, " or "))
}

// name is an identifier, such as the name of an application.
type name struct{ word }

// maxName is the maximum length of a name, in bytes.
const maxName = 64

func (k name) read(v scalar) error {
	if !isName(v.text) {
		return fmt.Errorf("allowed is a name of 1 to %d letters, digits, '_', '-' and '.', a letter first", maxName)
	}
	*k.field = v.text
	return nil
}

func isName(s string) bool {
	for i, r := range s {
		letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z'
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
		return errors.New("allowed is a host name or an IP address of this machine, without port, or 0.0.0.0 for all of them")
	}
	*k.field = host
	return nil
}

// path is the path of a file or directory.
type path struct{ word }

func (k path) read(v scalar) error {
	if v.text == "" || strings.ContainsRune(v.raw, 0) {
		return errors.New("allowed is the path of a directory")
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
	if err := k.size.read(v); err != nil {
		return fmt.Errorf("%w, or %s", err, allWord)
	}
	return nil
}

func (k sizeOrAll) text() string {
	if *k.field == All {
		return allWord
	}
	return k.size.text()
}
