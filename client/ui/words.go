package ui

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// maxQuoted is the number of bytes of a replica's text that the page shows.
const maxQuoted = 400

// quote makes untrusted text safe to show on the page: short, on one line, and without invisible characters.
func quote(text string) string { return escape.Printable(escape.Clip(text, maxQuoted)) }

// subject names replicas at the beginning of a sentence.
func subject(s quorum.Set) string { return capital(quorum.Names(s)) }

func capital(text string) string {
	if text == "" || text[0] >= utf8.RuneSelf {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// pick returns the form of a word that goes with a count.
func pick[N int | uint32 | uint64](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// count returns a phrase such as "1 batch" or "3 batches".
func count[N int | uint32 | uint64](n N, one, many string) string {
	return fmt.Sprintf("%d %s", n, pick(n, one, many))
}

// span formats a number of microseconds with about three significant digits.
func span(us int64) string {
	switch size := max(us, -us); {
	case size < 10e3:
		return fmt.Sprintf("%.2f ms", float64(us)/1e3)
	case size < 100e3:
		return fmt.Sprintf("%.1f ms", float64(us)/1e3)
	case size < 1e6:
		return fmt.Sprintf("%.0f ms", float64(us)/1e3)
	case size < 100e6:
		return fmt.Sprintf("%.2f s", float64(us)/1e6)
	default:
		return (time.Duration(min(size/1e6, 1e9)) * time.Second).String()
	}
}
