// Package kvmodel is the simplest possible model of the application kv, for comparing random operations with. It copies
// the whole store for each operation, and calculates with integers of any size.
package kvmodel

import (
	"fmt"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// The keys that Random uses consist of Prefix and a number below Keys.
const (
	Prefix = "s/"
	Keys   = 6
)

// Refused stands for any result that begins with ERROR.
const Refused = "ERROR"

// A Model is a store whose entries and timers may take up Room bytes.
type Model struct {
	Room     int
	Values   map[string]string
	expiries map[string]int64
}

// New returns an empty model.
func New(room int) *Model {
	return &Model{Room: room, Values: map[string]string{}, expiries: map[string]int64{}}
}

// Clone returns a copy of m.
func (m *Model) Clone() *Model {
	return &Model{Room: m.Room, Values: maps.Clone(m.Values), expiries: maps.Clone(m.expiries)}
}

// Expire deletes a key if it is due at the given time.
func (m *Model) Expire(key string, timeUS int64) {
	if atUS, expires := m.expiries[key]; expires && atUS <= timeUS {
		delete(m.Values, key)
		delete(m.expiries, key)
	}
}

func (m *Model) size() (bytes int) {
	for key, value := range m.Values {
		bytes += 8 + len(key) + len(value)
	}
	for key := range m.expiries {
		bytes += 16 + len(key)
	}
	return bytes
}

// Apply executes an operation from Random at the given time, and returns its result.
func (m *Model) Apply(op *kvop.Op, timeUS int64) string {
	if op.Writes() {
		for _, key := range op.Keys() {
			m.Expire(string(key), timeUS)
		}
	}

	next := m.Clone()
	result := next.run(op, timeUS)
	if !strings.HasPrefix(result, `{"status":"OK"`) {
		return result
	}

	if next.size() > m.Room {
		return Refused
	}

	*m = *next
	return result
}

// run changes m even if the operation fails.
func (m *Model) run(op *kvop.Op, timeUS int64) string {
	if op.Verb != kvop.Atomic {
		return m.runAlone(op, timeUS)
	}

	for i, c := range op.Conditions {
		value, exists := m.Values[string(c.Key)]
		if exists != c.Exists || (c.HasValue && value != string(c.Value)) {
			return fmt.Sprintf(`{"status":"MISMATCH","condition":%d}`, i)
		}
	}

	var values []string
	for i := range op.Steps {
		value, failure := m.step(&op.Steps[i], timeUS)
		switch failure {
		case "":
			values = append(values, value)
		case Refused:
			return Refused
		default:
			return fmt.Sprintf(`{"status":%q,"step":%d}`, failure, i)
		}
	}
	return `{"status":"OK","values":[` + strings.Join(values, ",") + "]}"
}

func (m *Model) runAlone(op *kvop.Op, timeUS int64) string {
	if _, exists := m.Values[string(op.Key)]; !exists && (op.Verb == kvop.Get || op.Verb == kvop.Delete) {
		return `{"status":"NOT_FOUND"}`
	}

	switch value, failure := m.step(op, timeUS); {
	case failure == Refused:
		return Refused
	case failure != "":
		return fmt.Sprintf(`{"status":%q}`, failure)
	case value == "null":
		return `{"status":"OK"}`
	default:
		return `{"status":"OK","value":` + value + "}"
	}
}

// step returns either the JSON of a step's value, or the reason for its failure.
func (m *Model) step(op *kvop.Op, timeUS int64) (value, failure string) {
	key := string(op.Key)
	old, exists := m.Values[key]

	switch op.Verb {
	case kvop.Get:
		if exists {
			return fmt.Sprintf("%q", old), ""
		}
	case kvop.Delete:
		delete(m.Values, key)
		delete(m.expiries, key)
	case kvop.Put:
		m.Values[key] = string(op.Value)
		delete(m.expiries, key)
		if op.TTL > 0 {
			m.expiries[key] = timeUS + op.TTL.Microseconds()
		}
	default:
		if !exists {
			old = "0"
		}
		return m.add(op, old)
	}
	return "null", ""
}

func (m *Model) add(op *kvop.Op, old string) (value, failure string) {
	sum, isInteger := new(big.Int).SetString(old, 10)
	if !isInteger || !sum.Add(sum, big.NewInt(op.Amount)).IsInt64() {
		return "", Refused
	}
	if op.Min != nil && sum.Int64() < *op.Min {
		return "", "BELOW_MIN"
	}

	m.Values[string(op.Key)] = sum.String()
	return fmt.Sprintf("%q", sum.String()), ""
}

// Matches reports whether a real result is the one that Apply has returned.
func Matches(got []byte, want string) bool {
	return string(got) == want || (want == Refused && strings.HasPrefix(string(got), "ERROR "))
}

// Random returns an operation on a few keys, which expire within five seconds if they do.
func Random(r *rand.Rand) *kvop.Op {
	if r.IntN(3) == 0 {
		return new(randomStep(r))
	}

	op := &kvop.Op{Verb: kvop.Atomic}
	for range r.IntN(5) / 2 {
		c := kvop.Condition{Key: randomKey(r), Exists: r.IntN(3) > 0}
		if c.Exists && r.IntN(3) == 0 {
			c.HasValue = true
			c.Value = randomValue(r)
		}
		op.Conditions = append(op.Conditions, c)
	}
	for range 1 + r.IntN(4) {
		op.Steps = append(op.Steps, randomStep(r))
	}
	return op
}

func randomKey(r *rand.Rand) []byte { return fmt.Append(nil, Prefix, r.IntN(Keys)) }

func randomValue(r *rand.Rand) []byte {
	values := []string{"", "0", "0", "9", "-1", "99", fmt.Sprint(int64(math.MaxInt64)), strings.Repeat("x", 40)}
	return []byte(values[r.IntN(len(values))])
}

func randomStep(r *rand.Rand) kvop.Op {
	verbs := []kvop.Verb{kvop.Put, kvop.Put, kvop.Get, kvop.Delete, kvop.Add}
	op := kvop.Op{Verb: verbs[r.IntN(len(verbs))], Key: randomKey(r)}

	switch op.Verb {
	case kvop.Put:
		op.Value = randomValue(r)
		op.TTL = time.Duration(max(r.IntN(10)-4, 0)) * time.Second
	case kvop.Add:
		op.Amount = r.Int64N(21) - 10
		if r.IntN(2) == 0 {
			op.Min = new(int64)
		}
	}
	return op
}
