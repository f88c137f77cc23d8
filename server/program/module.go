package program

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/server/statemachine"
)

// members holds functions of the module pbft, by signature. Like the evaluator, each pays before it works.
type members map[string]func(c *call, args script.Args) script.Value

// membersIn returns all functions of a language.
func membersIn(language uint64) members {
	all := maps.Clone(commonMembers)
	maps.Copy(all, ownMembers[min(language, 1)])
	if language >= 2 {
		maps.Copy(all, membersSince2)
	}
	return all
}

// ownMembers holds the functions of language 0 alone, and those of language 1 and later.
var ownMembers = [...]members{
	0: {"scan(prefix?, limit?, after?)": (*call).scanForwards},
	1: {
		"scan(prefix?, limit?, after?, reverse?)": (*call).scanEitherWay,
		"parse_decimal(number, places, default?)": (*call).parseDecimal,

		"organisation()":  (*call).organisation,
		"administrator()": (*call).administrator,
		"request_id()":    (*call).requestID,
	},
}

var membersSince2 = members{
	"organisation_id(name?)":         (*call).organisationID,
	"organisation_name(id)":          (*call).organisationName,
	"format_decimal(number, places)": (*call).formatDecimal,
	"timers(prefix?)":                (*call).timers,
}

var commonMembers = members{
	"caller()":                   (*call).callerName,
	"time_us()":                  (*call).timeUS,
	"format_time(us)":            (*call).formatTime,
	"parse_time(text, default?)": (*call).parseTime,
	"seed()":                     (*call).seed,

	"get(key, default?)":       (*call).get,
	"put(key, value)":          (*call).put,
	"delete(key)":              (*call).delete,
	"check_space(key, value?)": (*call).checkSpace,

	"emit(topic, data)":     (*call).emit,
	"set_timer(key, at_us)": (*call).setTimer,
	"get_timer(key)":        (*call).getTimer,
	"cancel_timer(key)":     (*call).cancelTimer,

	"sha256(data)":                    (*call).sha256,
	"public_key(text)":                (*call).publicKey,
	"verify(key, message, signature)": (*call).verify,
}

// maxPlaces is the largest power of ten that an int can hold.
const maxPlaces = 18

// parseDecimal converts a number to a smaller unit, such as cents. It never rounds, so that no amount changes silently.
func (c *call) parseDecimal(args script.Args) script.Value {
	places := c.places(args)
	if n, ok := c.thread.Scale(args.Value(0), uint8(places)); ok {
		return n
	}
	if args.Value(2) == nil {
		c.fail("%s is not a number with at most %d decimal places, or is too large", c.thread.Describe(args.Value(0)), places)
	}
	return args.Value(2)
}

// formatDecimal is the inverse of parseDecimal.
func (c *call) formatDecimal(args script.Args) script.Value {
	number := args.Int(0)
	places := int(c.places(args))
	c.thread.Pay(4, basePrice)

	digits, negative := strings.CutPrefix(strconv.FormatInt(number, 10), "-")
	text := strings.Repeat("0", max(places+1-len(digits), 0)) + digits
	if point := len(text) - places; places > 0 {
		text = text[:point] + "." + text[point:]
	}
	if negative {
		return "-" + text
	}
	return text
}

// places returns the second argument, which is a number of decimal places.
func (c *call) places(args script.Args) int64 {
	places := args.Int(1)
	if places < 0 || places > maxPlaces {
		c.fail("places must be between 0 and %d, got %d", maxPlaces, places)
	}
	return places
}

// seed returns another value each time, so that neither two draws nor two operations of a batch share one.
func (c *call) seed(script.Args) script.Value {
	b := c.ordered()
	c.thread.Pay(1, readPrice)

	b.seeds++
	digest := sha256.Sum256(crypto.AppendU64(b.Seed[:], b.seeds))
	return hex.EncodeToString(digest[:])
}

const (
	// reservedTopics begins the topics of the cluster's own events, which followers must be able to believe.
	reservedTopics = "program/"
	faultTopic     = reservedTopics + "fault"
)

func (c *call) emit(args script.Args) script.Value {
	topic := string(c.bytes("the topic", args.String(0), statemachine.MaxTopic, keptPrice))
	if strings.HasPrefix(topic, reservedTopics) {
		c.fail("the topics that begin with %s are reserved for the cluster", reservedTopics)
	}
	data := c.bytes("the data", c.content("data", args.Value(1)), maxValue, keptPrice)

	statemachine.Emit(c.changing(c.tariff().event), topic, data)
	return script.None
}

func (c *call) setTimer(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), statemachine.MaxTimerKey, keptPrice)
	atUS := args.Int(1)
	if atUS > maxTimeUS {
		c.fail("the time must be at most %d microseconds, got %d", int64(maxTimeUS), atUS)
	}

	st := c.writing()
	if c.program.Function(string(Timer)) == nil {
		c.fail("%v", missing(Timer))
	}
	c.checkNotDuration(atUS)

	// Timers fire in the order of their times, so one that is always set to the past would keep the others waiting.
	c.check(statemachine.SetTimer(st, key, max(atUS, c.batch.TimeUS)))
	return script.None
}

// checkNotDuration catches a duration in place of a time, with which a repeating timer would fire in every batch. Zero
// and less mean "at once" either way.
func (c *call) checkNotDuration(atUS int64) {
	if atUS <= 0 || atUS >= min(year2000US, c.batch.TimeUS) {
		return
	}

	const mistake = "%d is a time before the year 2000; at_us counts microseconds since 1970, " +
		"so add pbft.time_us() to a duration"
	if c.language >= timesCheckedSince {
		c.fail(mistake, atUS)
	}
	c.Warning = fmt.Sprintf("the timer fires at once, because "+mistake, atUS)
}

func (c *call) getTimer(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), statemachine.MaxTimerKey, hashPrice)
	c.thread.Pay(1, readPrice)

	if atUS, exists := statemachine.TimerAt(c.reading(), key); exists {
		return atUS
	}
	return script.None
}

// timers lists the timers whose keys have a prefix. They are not indexed by key, so the call pays for sorting them all.
func (c *call) timers(args script.Args) script.Value {
	var prefix []byte
	if args.Given(0) {
		prefix = c.bytes("the prefix", args.String(0), statemachine.MaxTimerKey, hashPrice)
	}

	c.thread.Pay(1, readPrice)
	c.thread.Pay(c.host().TimerIndexBytes(), sortPrice)

	var pairs []script.Value
	for key, atUS := range c.host().Timers() {
		if bytes.HasPrefix(key, prefix) {
			pairs = append(pairs, c.thread.Tuple(string(key), atUS))
		}
	}
	return c.thread.List(pairs...)
}

func (c *call) cancelTimer(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), statemachine.MaxTimerKey, keptPrice)
	statemachine.CancelTimer(c.writing(), key)
	return script.None
}
