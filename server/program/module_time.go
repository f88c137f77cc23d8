package program

import (
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/program/script"
)

func (c *call) timeUS(script.Args) script.Value { return c.ordered().TimeUS }

func (c *call) formatTime(args script.Args) script.Value {
	us := args.Int(0)
	if us < minTimeUS || us > maxTimeUS {
		c.fail("the time must be within the years 1 to 9999, got %d microseconds", us)
	}

	c.thread.Pay(2, basePrice)
	return time.UnixMicro(us).UTC().Format(time.RFC3339)
}

func (c *call) parseTime(args script.Args) script.Value {
	text := untrusted(args.Value(0))
	c.thread.Pay(2, basePrice)
	c.thread.Pay(len(text), parsePrice)

	if us, ok := parseRFC3339(text); ok {
		return us
	}
	if args.Value(1) == nil {
		c.fail("%s is not a time such as 2030-01-31, 2030-01-31T12:00:00Z or 2030-01-31T13:00:00+01:00",
			script.Quote(args.String(0)))
	}
	return args.Value(1)
}

// parseRFC3339 reads a time with its offset, or a date, which stands for midnight in UTC. It does not use time.Parse,
// which accepts more than the RFC does, and whose leniency has changed between Go's releases.
func parseRFC3339(text string) (us int64, ok bool) {
	p := timeParser{rest: text}
	at := p.date()
	if p.take("Tt ") {
		at = at.Add(p.timeOfDay())
		at = at.Add(-p.offset())
	}

	us = at.UnixMicro()
	return us, !p.malformed && p.rest == "" && minTimeUS <= us && us <= maxTimeUS
}

// A timeParser consumes the parts of a time. Once malformed is set, the values that it returns mean nothing.
type timeParser struct {
	rest      string
	malformed bool
}

func (p *timeParser) require(condition bool) {
	p.malformed = p.malformed || !condition
}

// take consumes the next byte if it is among the choices.
func (p *timeParser) take(choices string) bool {
	if p.rest == "" || strings.IndexByte(choices, p.rest[0]) < 0 {
		return false
	}
	p.rest = p.rest[1:]
	return true
}

// digits consumes a run of digits. It returns their count, and the value of the first width of them, padded with zeros.
func (p *timeParser) digits(width int) (value, count int) {
	count = len(p.rest) - len(strings.TrimLeft(p.rest, "0123456789"))
	for i := range width {
		value *= 10
		if i < count {
			value += int(p.rest[i] - '0')
		}
	}

	p.rest = p.rest[count:]
	return value, count
}

func (p *timeParser) number(width, least, most int) int {
	value, count := p.digits(width)
	p.require(count == width && least <= value && value <= most)
	return value
}

func (p *timeParser) date() time.Time {
	year := p.number(4, 1, 9999)
	p.require(p.take("-"))
	month := p.number(2, 1, 12)
	p.require(p.take("-"))
	day := p.number(2, 1, 31)

	// A day that the month lacks would move into the next month.
	date := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	p.require(date.Day() == day)
	return date
}

func (p *timeParser) hoursAndMinutes() time.Duration {
	hours := p.number(2, 0, 23)
	p.require(p.take(":"))
	minutes := p.number(2, 0, 59)
	return time.Duration(60*hours+minutes) * time.Minute
}

// timeOfDay drops anything finer than a microsecond. It refuses leap seconds, which the agreed time does not have.
func (p *timeParser) timeOfDay() time.Duration {
	elapsed := p.hoursAndMinutes()
	p.require(p.take(":"))
	elapsed += time.Duration(p.number(2, 0, 59)) * time.Second

	if p.take(".") {
		us, count := p.digits(6)
		p.require(count > 0)
		elapsed += time.Duration(us) * time.Microsecond
	}
	return elapsed
}

func (p *timeParser) offset() time.Duration {
	switch {
	case p.take("+"):
		return p.hoursAndMinutes()
	case p.take("-"):
		return -p.hoursAndMinutes()
	}

	p.require(p.take("Zz"))
	return 0
}
