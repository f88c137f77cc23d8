package kvop

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file decides for every entrance whether an application has refused an operation. The libraries apply the same
// rule, and all three are tested with testdata/refusals.json. None of it is replicated state.

// MayBeStore reports whether the application with the given name is the store, or may embed it.
func MayBeStore(app string) bool { return app != "log" && app != "etcd" && app != rules.ProgramApp }

// answersAsStore reports whether an application's results are judged as the store's. That is harmless for log and etcd,
// whose results resemble none of those, and it is right for a store whose client has a file without state_machine.
func answersAsStore(app string) bool { return app != rules.ProgramApp }

// IsRefusal reports whether a result, or the beginning that an idempotency key has kept of it, says that an application
// has refused an operation. That is so if it begins with ERROR and is no stored value, or if a condition, a minimum or
// a cas of the store does not hold.
func IsRefusal(app string, op, result []byte) bool {
	if !bytes.HasPrefix(result, []byte("ERROR")) {
		return Unmet(app, op, result) != ""
	}

	// A get in the text form returns the bare value, and has only these errors. A value that equals one of them cannot be
	// told from it.
	if answersAsStore(app) && isTextGet(op) {
		return IsBatchFull(result) || string(result) == phrase.FailedRead
	}
	return true
}

func isTextGet(op []byte) bool {
	key, isGet := bytes.CutPrefix(op, []byte("get "))
	return isGet && len(key) > 0 && len(key) <= MaxKey && !bytes.Contains(key, []byte(" "))
}

// Unmet describes the condition, minimum or cas that has stopped an operation of the store, or returns "" if the result
// shows none. A get or a delete has no condition, so for these even NOT_FOUND is a success.
func Unmet(app string, op, result []byte) string {
	status := unmetStatus(result)
	if status == "" || !answersAsStore(app) {
		return ""
	}

	o := SplitText(op)
	if IsJSON(op) {
		o, _ = Parse(op) // An operation that is malformed has no verb, and cannot have this result in the store.
	}

	var place Result
	_ = json.Unmarshal(result, &place) // Only the result of a cas can be cut short or be text, and its status says enough.

	switch {
	case o.Verb == CAS && status != BelowMin:
		return fmt.Sprintf("the key %q does not match the old value of the cas", o.Key)
	case o.Verb == Add && status == BelowMin:
		return fmt.Sprintf("the key %q would fall below its min", o.Key)
	case status == Mismatch && uint(place.Condition) < uint(len(o.Conditions)):
		return fmt.Sprintf("condition %d, on the key %q, does not hold", place.Condition, o.Conditions[place.Condition].Key)
	case status == BelowMin && uint(place.Step) < uint(len(o.Steps)):
		return fmt.Sprintf("step %d would take the key %q below its min", place.Step, o.Steps[place.Step].Key)
	}
	return ""
}

// unmetStatus returns the status with which a result in either form begins, unless that is OK or there is none.
func unmetStatus(result []byte) Status {
	result = bytes.TrimPrefix(result, []byte(`{"status":"`))
	for _, s := range []Status{Mismatch, NotFound, BelowMin} {
		if bytes.HasPrefix(result, []byte(s)) {
			return s
		}
	}
	return ""
}
