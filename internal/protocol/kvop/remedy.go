package kvop

import (
	"bytes"
	"errors"
	"slices"
)

// The results of earlier rules are frozen, and cannot say that a later version would accept the operation. Whoever
// passes such a result on adds that. Nothing in this file is replicated state.

// lacksJSON holds the beginnings of the errors that the rules before version 6 give for the JSON form.
var lacksJSON = []string{"ERROR the command needs a key: put", "ERROR unknown command: put", "ERROR the key has "}

// shortestKept is the length of the beginning that an idempotency key keeps of a longer result.
const shortestKept = 40

// Remedy returns what to do about a result that shows the cluster's rules to be too old for an operation, or "" if the
// result shows nothing of the kind. The beginning that an idempotency key keeps of it is enough.
func Remedy(op, result []byte) string {
	if !bytes.HasPrefix(result, []byte("ERROR ")) || !IsJSON(op) {
		return ""
	}

	const manual = "see docs/upgrade.md"
	if bytes.HasPrefix(result, []byte(batchFull[:shortestKept])) {
		return "nothing has changed, so send the operation again, with a new idempotency key if it has one; " +
			"from rules_version 9 on, this happens only to results above 4 KiB"
	}
	if isIndexFull(result) {
		return "the keys of other clients may be the cause, which rules_version 9 prevents: " + manual
	}

	begins := func(beginning string) bool { return bytes.HasPrefix(result, []byte(beginning)) }
	refuses := func(field string) bool { return begins(`ERROR field "` + field + `": no operation`) }
	precedes8 := slices.ContainsFunc(lacksJSON, begins) || slices.ContainsFunc(fieldsSince8, refuses)

	_, err6 := version6.parse(op)
	_, err8 := version8.parse(op)
	o, err9 := version9.parse(op)
	precedes9 := precedes8 || isResultOf(err6, result) || isResultOf(err8, result)

	switch {
	case precedes9 && err8 != nil && err9 == nil && o.hasExpiringAdd():
		return "add with ttl_seconds needs a cluster with rules_version 9 or later: " + manual
	case precedes9 && err8 != nil && err9 == nil:
		return "null for an optional field needs a cluster with rules_version 9 or later: leave the field out, or " + manual
	case precedes8 && err6 == nil:
		return "the JSON form of kv needs a cluster with rules_version 6 or later: " + manual
	case precedes8:
		return "atomic, add, ttl_seconds and a list with values need a cluster with rules_version 8 or later: " + manual
	case precedes9 && errors.Is(err9, errNull) && !isResultOf(err9, result):
		return err9.Error()
	}
	return ""
}

// isIndexFull reports whether a refusal is TooManyExpiries, for a step or alone.
func isIndexFull(refusal []byte) bool {
	reason := bytes.TrimPrefix(refusal, []byte("ERROR "))
	if bytes.HasPrefix(reason, []byte("steps[")) {
		_, reason, _ = bytes.Cut(reason, []byte("]: "))
	}
	return len(refusal) >= shortestKept && len(reason) > 0 && bytes.HasPrefix([]byte(TooManyExpiries), reason)
}

// isResultOf reports whether a result is the refusal for err, or what an idempotency key keeps of it.
func isResultOf(err error, result []byte) bool {
	if err == nil {
		return false
	}
	refusal := []byte("ERROR " + err.Error())
	return len(result) >= min(len(refusal), shortestKept) && bytes.HasPrefix(refusal, result)
}

func (o *Op) hasExpiringAdd() bool {
	expires := func(step Op) bool { return step.Verb == Add && step.TTL > 0 }
	return expires(*o) || slices.ContainsFunc(o.Steps, expires)
}
