//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// value is the value of a key. The empty string, which no client writes, means that the key does not exist.
type value string

const notFound = "NOT_FOUND"

// step models a single key of the server's key-value store. It returns the result of applying op to v, and the new
// value.
func step(v value, op string) (result string, next value) {
	words := strings.Fields(op)
	switch {
	case words[0] == "put":
		return "OK", value(words[2])
	case v == "":
		return notFound, v
	case words[0] == "get":
		return string(v), v
	case words[0] == "delete":
		return "OK", ""
	case words[0] == "cas" && words[2] == string(v):
		return "OK", value(words[3])
	case words[0] == "cas":
		return "MISMATCH " + string(v), v
	}
	panic("the load asked for " + op)
}

func keyOf(op string) string { return strings.Fields(op)[1] }

// output is the result of an operation, or nil if the client does not know it.
type output *string

// linear is the model that Porcupine checks histories against.
var linear = porcupine.Model{
	Init: func() any { return value("") },
	Step: func(state, in, out any) (bool, any) {
		result, next := step(state.(value), in.(string))
		known := out.(output)
		return known == nil || *known == result, next
	},
}

// linearTimeout bounds the time spent checking the operations on one key.
const linearTimeout = time.Minute

// checkLinear checks that ops is linearizable: for each key, there must be an order of the operations that explains
// every result and respects real time. before holds the initial values. An operation with an unknown outcome may have
// been executed at any time after its call, or not at all, which is equivalent to coming last.
func checkLinear(before map[string]value, ops []operation) (problems []string) {
	byKey := map[string][]porcupine.Operation{}
	for key, v := range before {
		if v != "" {
			ok := "OK"
			byKey[key] = []porcupine.Operation{{Input: "put " + key + " " + string(v), Output: output(&ok), Call: 0, Return: 1}}
		}
	}
	for i := range ops {
		o := &ops[i]
		if o.Unsent {
			continue
		}
		p := porcupine.Operation{Input: o.Op, Output: output(nil), Call: o.Call, Return: math.MaxInt64}
		if o.Known {
			p.Return = o.Return
			if !o.Gone {
				p.Output = output(&o.Result)
			}
		}
		byKey[keyOf(o.Op)] = append(byKey[keyOf(o.Op)], p)
	}
	for key, history := range byKey {
		if r := porcupine.CheckOperationsTimeout(linear, history, linearTimeout); r != porcupine.Ok {
			problems = append(problems, fmt.Sprintf("the %d operations on %s are not linearizable: Porcupine says %s",
				len(history), key, r))
		}
	}
	slices.Sort(problems)
	return problems
}
