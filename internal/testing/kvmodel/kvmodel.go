// Package kvmodel is the simplest possible model of the application kv, for comparing random operations with. It copies
// the whole store for each operation, and calculates with integers of any size.
package kvmodel

import (
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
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
	Rules    uint64 // Rules is the version of the rules, which is at least 8.
	Floor    int64  // Floor is the floor that the last rollback has set.
	Values   map[string]string
	expiries map[string]int64
}

// New returns an empty model under the latest rules.
func New(room int) *Model {
	return &Model{Room: room, Rules: rules.Latest, Values: map[string]string{}, expiries: map[string]int64{}}
}

// Clone returns a copy of m.
func (m *Model) Clone() *Model {
	c := *m
	c.Values = maps.Clone(m.Values)
	c.expiries = maps.Clone(m.expiries)
	return &c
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
		if m.Rules >= rules.KVChargedExpirySince {
			bytes += 96 + len(key)
		}
	}
	return bytes
}

// Apply executes an operation from Random at the given time, and returns its result.
func (m *Model) Apply(op *kvop.Op, timeUS int64) string {
	if _, err := kvop.ParseUnder(m.Rules, op.Encode()); err != nil {
		return Refused
	}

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
	switch op.Verb {
	case kvop.Atomic:
		return m.runAtomic(op, timeUS)
	case kvop.List:
		return m.list(op)
	case kvop.CAS:
		return m.compareAndSwap(op, timeUS)
	default:
		return m.runAlone(op, timeUS)
	}
}

func (m *Model) list(op *kvop.Op) string {
	var keys, values []string
	more := false
	for _, key := range slices.Sorted(maps.Keys(m.Values)) {
		if !strings.HasPrefix(key, string(op.Key)) || key <= string(op.After) {
			continue
		}
		if more = op.Limit > 0 && len(keys) == op.Limit; more {
			break
		}
		keys = append(keys, fmt.Sprintf("%q", key))
		values = append(values, fmt.Sprintf("%q", m.Values[key]))
	}

	page := `"keys":[` + strings.Join(keys, ",") + "]"
	if op.Values {
		page += `,"values":[` + strings.Join(values, ",") + "]"
	}
	return fmt.Sprintf(`{"status":"OK",%s,"more":%t}`, page, more)
}

func (m *Model) compareAndSwap(op *kvop.Op, timeUS int64) string {
	switch value, exists := m.Values[string(op.Key)]; {
	case !exists && !op.IfAbsent:
		return `{"status":"NOT_FOUND"}`
	case exists && (op.IfAbsent || value != string(op.Old)):
		return fmt.Sprintf(`{"status":"MISMATCH","value":%q}`, value)
	}
	return m.runAlone(&kvop.Op{Verb: kvop.Put, Key: op.Key, Value: op.Value}, timeUS)
}

func (m *Model) runAtomic(op *kvop.Op, timeUS int64) string {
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
	case kvop.Add:
		if exists {
			return m.add(op, old)
		}
		if op.TTL > 0 {
			m.expiries[key] = timeUS + op.TTL.Microseconds()
		}
		return m.add(op, "0")
	default:
		panic("kvmodel: the model lacks the verb " + op.Verb)
	}
	return "null", ""
}

func (m *Model) add(op *kvop.Op, old string) (value, failure string) {
	sum, isInteger := new(big.Int).SetString(old, 10)
	if isInteger && op.FromFloor && sum.Cmp(big.NewInt(m.Floor)) < 0 {
		sum.SetInt64(m.Floor)
	}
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
