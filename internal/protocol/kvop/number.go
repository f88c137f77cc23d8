package kvop

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Numbers are read from their digits, and never pass through a float, so they are exact and the same on all processors.

// maxIntegerLen is the length of the longest int64, with its sign.
const maxIntegerLen = 20

// ParseInteger returns the value of a decimal integer with an optional sign, and reports whether it is one that fits.
func ParseInteger(digits []byte) (int64, bool) {
	if len(digits) > maxIntegerLen {
		return 0, false
	}
	n, err := strconv.ParseInt(string(digits), 10, 64)
	return n, err == nil
}

// Sum returns the result of adding an amount to a stored value. The texts of its errors are replicated state.
func Sum(value []byte, amount int64) (int64, error) {
	n, ok := ParseInteger(value)
	if !ok {
		shown := appendData(nil, value[:min(len(value), maxQuoted)])
		return 0, fmt.Errorf("add needs a value that is a decimal integer of at most 64 bits, but it begins with %s", shown)
	}

	sum := n + amount
	if (sum > n) != (amount > 0) {
		return 0, fmt.Errorf("adding %d to %d overflows; the limits are %d and %d",
			amount, n, int64(math.MinInt64), int64(math.MaxInt64))
	}
	return sum, nil
}

// numeral reads the characters that a number can have.
func (s *scanner) numeral() []byte {
	start := s.at
	for s.at < len(s.in) && strings.IndexByte("0123456789+-.eE", s.in[s.at]) >= 0 {
		s.at++
	}
	return s.in[start:s.at]
}

// limit reads the size of a page.
func (s *scanner) limit() (int, error) {
	s.skipSpace()
	start := s.at

	number := string(s.numeral())
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > MaxListed || strconv.Itoa(n) != number {
		s.at = start
		return 0, s.expected(fmt.Sprintf("a whole number from 1 to %d", MaxListed))
	}
	return n, nil
}

// decimal reads a number without an exponent, and returns the digits on either side of its point. The number may be
// in quotes, because some languages would round it otherwise.
func (s *scanner) decimal() (whole, fraction string, ok bool) {
	quoted := s.takeHere(`"`)
	whole, fraction, hasPoint := strings.Cut(string(s.numeral()), ".")
	if quoted && !s.takeHere(`"`) {
		return "", "", false
	}

	// A bare number must be valid JSON, or an auditor's parser could refuse what the replicas have executed.
	unsigned := strings.TrimPrefix(whole, "-")
	if quoted && len(unsigned) == len(whole) {
		unsigned = strings.TrimPrefix(whole, "+")
	}
	hasLeadingZero := len(unsigned) > 1 && unsigned[0] == '0'

	ok = isDigits(unsigned) && !hasLeadingZero && (!hasPoint || isDigits(fraction))
	return whole, strings.TrimRight(fraction, "0"), ok
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// integer reads an amount or a bound.
func (s *scanner) integer() (int64, error) {
	s.skipSpace()
	whole, fraction, ok := s.decimal()
	n, fits := ParseInteger([]byte(whole))
	if !ok || !fits || fraction != "" {
		return 0, errors.New("it must be a whole number of at most 64 bits, without an exponent")
	}
	return n, nil
}

// ttl reads a number of seconds. It rounds up to the microseconds of the agreed time, so that no key expires early.
func (s *scanner) ttl() (time.Duration, error) {
	const (
		places     = 6
		maxSeconds = int64(MaxTTL / time.Second)
	)

	s.skipSpace()
	whole, fraction, ok := s.decimal()
	seconds, fits := ParseInteger([]byte(whole))
	micros, _ := ParseInteger([]byte((fraction + "000000")[:places]))
	if len(fraction) > places {
		micros++
	}

	inRange := ok && fits && whole[0] != '-' && seconds <= maxSeconds
	ttl := time.Duration(seconds)*time.Second + time.Duration(micros)*time.Microsecond
	if !inRange || ttl == 0 || ttl > MaxTTL {
		return 0, fmt.Errorf("it must be a number above 0 and up to %d, such as 30 or 0.5, without an exponent", maxSeconds)
	}
	return ttl, nil
}
