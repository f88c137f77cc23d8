package kvop

import (
	"bytes"
	"slices"
)

// The results of earlier rules are frozen, and cannot say that a later version would accept the operation. Whoever
// passes such a result on adds that. Nothing in this file is replicated state.

// lacksJSON holds the beginnings of the errors that the rules before version 6 give for the JSON form.
var lacksJSON = []string{"ERROR the command needs a key: put", "ERROR unknown command: put", "ERROR the key has "}

// Remedy returns what to do about a result that shows the cluster's rules to be too old for an operation, or "" if the
// result shows nothing of the kind. The beginning that an idempotency key keeps of it is enough.
func Remedy(op, result []byte) string {
	if !bytes.HasPrefix(result, []byte("ERROR ")) || !IsJSON(op) {
		return ""
	}

	begins := func(beginning string) bool { return bytes.HasPrefix(result, []byte(beginning)) }
	refuses := func(field string) bool { return begins(`ERROR field "` + field + `": no operation`) }
	if !slices.ContainsFunc(lacksJSON, begins) && !slices.ContainsFunc(newFields, refuses) {
		return ""
	}

	if _, err := ParseVersion6(op); err == nil {
		return "the JSON form of kv needs a cluster with rules_version 6 or later: see docs/upgrade.md"
	}
	return "atomic, add, ttl_seconds and a list with values need a cluster with rules_version 8 or later: " +
		"see docs/upgrade.md"
}
