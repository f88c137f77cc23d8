package kvmodel

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// Random returns an operation on a few keys, which expire within five seconds if they do. It draws the verbs and their
// fields from the newest grammar, so a new one fails the tests until the model, the store and its mirrors agree on it.
func Random(r *rand.Rand) *kvop.Op {
	forms, _ := kvop.Forms()
	if r.IntN(2) == 0 {
		forms = slices.DeleteFunc(forms, func(f kvop.Form) bool { return f.Verb != kvop.Atomic })
	}
	return new(randomOf(r, forms))
}

func randomOf(r *rand.Rand, forms []kvop.Form) kvop.Op {
	form := forms[r.IntN(len(forms))]
	op := kvop.Op{Verb: form.Verb}
	for _, field := range form.Required {
		fill(r, &op, field)
	}

	// An atomic operation without steps would test little.
	for _, field := range form.Optional {
		if field == "steps" || r.IntN(2) == 0 {
			fill(r, &op, field)
		}
	}
	return op
}

// fill gives a field a random value.
func fill(r *rand.Rand, op *kvop.Op, field string) {
	switch field {
	case "key":
		op.Key = randomKey(r)
	case "value", "new":
		op.Value = randomValue(r)
	case "old":
		op.Old = randomValue(r)
		op.IfAbsent = r.IntN(3) == 0
	case "ttl_seconds":
		op.TTL = time.Duration(1+r.IntN(5)) * time.Second
	case "amount":
		op.Amount = r.Int64N(21) - 10
	case "min":
		op.Min = new(int64)
	case "from_floor":
		op.FromFloor = true
	case "prefix":
		op.Key = randomKey(r)[:len(Prefix)+r.IntN(2)]
	case "after":
		op.After = randomKey(r)
	case "limit":
		op.Limit = 1 + r.IntN(Keys)
	case "values":
		op.Values = true
	case "conditions":
		for range 1 + r.IntN(2) {
			op.Conditions = append(op.Conditions, randomCondition(r))
		}
	case "steps":
		_, forms := kvop.Forms()
		for range 1 + r.IntN(4) {
			op.Steps = append(op.Steps, randomOf(r, forms))
		}
	default:
		panic("kvmodel: the model lacks the field " + field)
	}
}

func randomCondition(r *rand.Rand) kvop.Condition {
	c := kvop.Condition{Key: randomKey(r), Exists: r.IntN(3) > 0}
	if c.Exists && r.IntN(3) == 0 {
		c.HasValue = true
		c.Value = randomValue(r)
	}
	return c
}

func randomKey(r *rand.Rand) []byte { return fmt.Append(nil, Prefix, r.IntN(Keys)) }

func randomValue(r *rand.Rand) []byte {
	values := []string{"", "0", "0", "9", "-1", "99", fmt.Sprint(int64(math.MaxInt64)), strings.Repeat("x", 40)}
	return []byte(values[r.IntN(len(values))])
}
