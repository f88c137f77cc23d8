package config

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
)

// scalar is a value as written in the file, whether quoted or not. Numbers are not
// parsed by the YAML library, which reads 010 as 8.
type scalar struct {
	text string // the value with surrounding spaces removed
	raw  string
}

// errKind reports that a value is not of the expected type. The caller knows the type, and supplies the message.
var errKind = errors.New("the value has the wrong type")

// decimal parses an integer in plain decimal digits.
func (v scalar) decimal() (int64, error) {
	if !isDecimal(strings.TrimPrefix(v.text, "-")) {
		return 0, errKind
	}
	return strconv.ParseInt(v.text, 10, 64)
}

func isDecimal(s string) bool {
	return s != "" && strings.Trim(s, "0123456789") == "" && (s == "0" || s[0] != '0')
}

// units maps the lower-case name of each unit of size to its number of bytes. It has the powers of 1000 and of 1024,
// and the short forms that Kubernetes uses for the latter.
var units = map[string]float64{
	"b": 1, "byte": 1, "bytes": 1,
	"kib": kib, "mib": mib, "gib": gib, "tib": 1024 * gib, "ki": kib, "mi": mib, "gi": gib, "ti": 1024 * gib,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
}

// bytes parses a number of bytes, with or without a unit.
func (v scalar) bytes() (int64, error) {
	unit := strings.TrimLeft(v.text, "0123456789.")
	number := v.text[:len(v.text)-len(unit)]
	unit = strings.ToLower(strings.TrimSpace(unit))
	if unit == "" {
		n, err := v.decimal()
		if err != nil { // The number may also have too many digits.
			return 0, errKind
		}
		return n, nil
	}
	whole, _, _ := strings.Cut(number, ".")
	x, err := strconv.ParseFloat(number, 64)
	if err != nil || !isDecimal(whole) {
		return 0, errKind
	}
	if len(unit) == 1 && strings.Contains("kmgt", unit) {
		unit = strings.ToUpper(unit)
		return 0, must("have an unambiguous unit").
			withAdvice("write %s %siB for powers of 1024, or %s %sB for powers of 1000", number, unit, number, unit)
	}
	bytes := x * units[unit] // 0 for an unknown unit
	if bytes < 1 || bytes >= math.MaxInt64 {
		return 0, errKind
	}
	return int64(bytes), nil
}

// float parses a finite number.
func (v scalar) float() (float64, error) {
	if strings.Trim(v.text, "+-.0123456789eE") != "" {
		return 0, errKind
	}
	return strconv.ParseFloat(v.text, 64)
}

// timeUnits replaces common spellings of units with those that Go accepts. A word must be listed before its prefixes.
var timeUnits = strings.NewReplacer(" ", "",
	"milliseconds", "ms", "millisecond", "ms", "msec", "ms",
	"seconds", "s", "second", "s", "secs", "s", "sec", "s",
	"minutes", "m", "minute", "m", "mins", "m", "min", "m",
	"hours", "h", "hour", "h", "days", "d", "day", "d")

const day = 24 * time.Hour

// parseDuration parses a number with a unit. Unlike time.ParseDuration, it accepts a whole number of days.
func parseDuration(text string) (time.Duration, error) {
	text = timeUnits.Replace(text)
	if number, isDays := strings.CutSuffix(text, "d"); isDays {
		days, err := strconv.ParseUint(number, 10, 16)
		return time.Duration(days) * day, err
	}
	return time.ParseDuration(text)
}

// duration parses a number of seconds, or a number with a unit.
func (v scalar) duration() (time.Duration, error) {
	x, err := v.float()
	if err != nil {
		return parseDuration(v.text)
	}
	if ns := x * float64(time.Second); math.Abs(ns) < math.MaxInt64 {
		return time.Duration(math.Round(ns)), nil
	}
	return 0, errKind
}
