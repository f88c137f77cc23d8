package app

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/server/statemachine"
)

// members holds the functions of the module pbft, by signature. Like the evaluator, each pays before it works.
var members = map[string]func(c *call, args script.Args) script.Value{
	"caller()":                   (*call).callerName,
	"time_us()":                  (*call).timeUS,
	"format_time(us)":            (*call).formatTime,
	"parse_time(text, default?)": (*call).parseTime,
	"seed()":                     (*call).seed,

	"get(key, default?)":            (*call).get,
	"put(key, value)":               (*call).put,
	"delete(key)":                   (*call).delete,
	"scan(prefix?, limit?, after?)": (*call).scan,
	"check_space(key, value?)":      (*call).checkSpace,

	"emit(topic, data)":     (*call).emit,
	"set_timer(key, at_us)": (*call).setTimer,
	"get_timer(key)":        (*call).getTimer,
	"cancel_timer(key)":     (*call).cancelTimer,

	"sha256(data)":                    (*call).sha256,
	"public_key(text)":                (*call).publicKey,
	"verify(key, message, signature)": (*call).verify,
}

func (c *call) callerName(script.Args) script.Value { return c.who() }

// who returns the caller's name. A read asks for it only when the program does, because a replica that does not know
// the reader then has to have the read ordered.
func (c *call) who() string {
	view := c.reading()
	if c.batch == nil {
		return statemachine.CallerOf(view)
	}
	return c.caller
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

	statemachine.Emit(c.writing(), topic, data)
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

	// Timers fire in the order of their times, so one that is always set to the past would keep the others waiting.
	c.check(statemachine.SetTimer(st, key, max(atUS, c.batch.TimeUS)))
	return script.None
}

func (c *call) getTimer(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), statemachine.MaxTimerKey, hashPrice)
	c.thread.Pay(1, readPrice)

	if atUS, exists := statemachine.TimerAt(c.reading(), key); exists {
		return atUS
	}
	return script.None
}

func (c *call) cancelTimer(args script.Args) script.Value {
	key := c.bytes("the key", args.String(0), statemachine.MaxTimerKey, keptPrice)
	statemachine.CancelTimer(c.writing(), key)
	return script.None
}
