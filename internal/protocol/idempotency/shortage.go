package idempotency

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Shortage says why there is no room for a key. From version 8 of the rules on, it follows the verdict Full, so its
// encoding is replicated state. It holds only facts, which leaves the advice that is drawn from them free to change.
type Shortage struct {
	Name  string // Name is the scope of the key.
	Held  uint64 // Held is the number of bytes that the name's keys take up.
	Share uint64 // Share is the number of bytes that the other names leave to it.

	// These are in whole seconds.
	Retention time.Duration // Retention is how long the name's keys are remembered.
	HalfFill  time.Duration // HalfFill is the time in which the name's newest keys have filled half of its share.
	Wait      time.Duration // Wait is the time until some of its keys are forgotten, or 0 if none is due.
}

// Append appends the encoding of s. It appends nothing if s is nil.
func (s *Shortage) Append(b []byte) []byte {
	if s == nil {
		return b
	}

	b = binary.AppendUvarint(b, s.Held)
	b = binary.AppendUvarint(b, s.Share)
	for _, d := range []time.Duration{s.Retention, s.HalfFill, s.Wait} {
		b = binary.AppendUvarint(b, uint64(d/time.Second))
	}
	return append(b, s.Name...)
}

// ParseShortage is the inverse of Append. It returns nil if b is empty or malformed.
func ParseShortage(b []byte) *Shortage {
	d := decoder{rest: b}
	seconds := func() time.Duration {
		return time.Duration(min(d.number(), uint64(rules.MaxKeyRetention/time.Second))) * time.Second
	}

	s := &Shortage{Held: d.number(), Share: d.number(), Retention: seconds(), HalfFill: seconds(), Wait: seconds()}
	if d.failed || len(d.rest) > request.MaxClientName {
		return nil
	}
	s.Name = string(d.rest)
	return s
}

// leastShare is the smallest share, in bytes, that has room for the largest key beside another.
const leastShare = 512

// passes reports whether the retention suits the name's rate, and only the keys from before are in the way.
func (s *Shortage) passes() bool { return s.Wait > 0 && fits(s.Retention, s.HalfFill) }

// Advice returns a retention under which the name's keys would fit, or 0 if no shorter retention would.
func (s *Shortage) Advice() time.Duration {
	if s.Held == 0 || s.Share < leastShare || s.passes() {
		return 0
	}
	return Advise(s.HalfFill, s.Retention)
}

// Explain returns what every entrance says about the verdict Full. s is nil under version 7 of the rules.
func (s *Shortage) Explain() string {
	if s == nil {
		return ExplainFull
	}

	keys := "idempotency key"
	who := "anybody"
	if s.Name != "" {
		keys += fmt.Sprintf(" of %q", s.Name)
		who = "whoever has that client's key, or manages the client,"
	}
	text := "the write was not executed, because the cluster has no room for another " + keys

	if s.Wait > 0 {
		text += "; some of the old keys expire in " + Roughly(s.Wait)
	}

	switch advice := s.Advice(); {
	case advice > 0:
		text += fmt.Sprintf(`; keys are remembered for %s, and %s can make room with "%s"`,
			DurationText(s.Retention), who, RetentionCommand(s.Name, advice))
	case s.passes():
		text += ", so try again then"
	case s.Share < leastShare:
		text += `; other clients have filled the memory, and "pbft status" shows how to make room`
	default:
		text += "; no retention fits this rate, because keys can last 20 minutes longer once the cluster has been idle, " +
			"so write more slowly, or have the administrators raise " + rules.KeyMemoryName + s.stopgap()
	}
	return text + " (see docs/api.md#retries)"
}

// stopgap says what a shorter retention can still do if none fits, or returns "" if it can do nothing.
func (s *Shortage) stopgap() string {
	if s.Retention <= advised[0] {
		return ""
	}

	text := `; shortening the retention with "pbft retention" makes room for now`
	for _, d := range slices.Backward(advised) {
		if d < s.Retention && d <= s.HalfFill && d+2*(rules.KeyLimits{Retention: d}).Grace() <= 2*s.HalfFill {
			return text + ", and " + DurationText(d) + " is enough for as long as the writes never pause"
		}
	}
	return text
}

// advised lists the retentions that are recommended. They are few, so that the advice stays the same while a rate
// wavers, and so that the replicas agree on it.
var advised = []time.Duration{
	10 * time.Second, 20 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 4 * time.Hour, 8 * time.Hour, 12 * time.Hour,
	day, 2 * day, 4 * day, 7 * day, 14 * day, 30 * day, 60 * day, 90 * day, 180 * day,
}

const day = 24 * time.Hour

// Lifetime returns how long a key can last under a retention if the cluster is idle now and then. The table cannot tell
// that from an outage, so a key can wait for one reprieve to get its notice, and for another to be forgotten.
func Lifetime(retention time.Duration) time.Duration { return retention + 2*rules.KeyReprieve }

// fits reports whether a retention suits a name that fills half of its share in the given time. The keys may take half
// of the share during their retention, and three quarters during their lifetime. The rest is left for growth.
func fits(retention, halfFill time.Duration) bool {
	return retention <= halfFill && Lifetime(retention) <= halfFill+halfFill/2
}

// Advise returns the longest round retention below the current one that fits a name which fills half of its share in
// the given time, or 0 if there is none.
func Advise(halfFill, current time.Duration) time.Duration {
	for _, d := range slices.Backward(advised) {
		if d < current && fits(d, halfFill) {
			return d
		}
	}
	return 0
}

// RetentionCommand returns the command that sets the retention of a scope, ready to be pasted into a shell.
func RetentionCommand(name string, d time.Duration) string {
	switch {
	case name == "":
		return "pbft retention " + DurationText(d)
	case escape.Printable(name) != name:
		name = "NAME"
	case strings.HasPrefix(name, "-"):
		return "pbft retention -- " + escape.ShellWord(name) + " " + DurationText(d)
	}
	return "pbft retention " + escape.ShellWord(name) + " " + DurationText(d)
}

// DurationText returns a whole number of seconds in the largest unit that divides it, as commands accept it.
func DurationText(d time.Duration) string {
	in := func(unit time.Duration, symbol string) string { return strconv.FormatInt(int64(d/unit), 10) + symbol }

	switch {
	case d > day && d%day == 0:
		return in(day, "d")
	case d%time.Hour == 0:
		return in(time.Hour, "h")
	case d%time.Minute == 0:
		return in(time.Minute, "m")
	}
	return in(time.Second, "s")
}

// Roughly describes an estimated time in words.
func Roughly(d time.Duration) string {
	switch {
	case d < 90*time.Second:
		return "about a minute"
	case d < 3*time.Hour:
		return fmt.Sprintf("about %.0f minutes", d.Minutes())
	case d < 3*day:
		return fmt.Sprintf("about %.0f hours", d.Hours())
	}
	return fmt.Sprintf("about %.0f days", d.Hours()/24)
}
