package pbft

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// This file implements submit --fail.

// unmet returns an error if --fail is given, and the result shows that a condition or a min has stopped an operation of
// kv. A get or a delete has no condition, so for these even NOT_FOUND is a success.
func (o *submitOptions) unmet(c *cluster, op []byte, r *pbftclient.Result) error {
	if !o.fail || c.runsPrograms() {
		return nil
	}
	result := r.Value
	if r.Gone {
		result = r.Beginning
	}

	parsed, err := kvop.Parse(op)
	if words := bytes.SplitN(op, []byte(" "), 3); len(words) == 3 && kvop.Verb(words[0]) == kvop.CAS {
		parsed = kvop.Op{Verb: kvop.CAS, Key: words[1]}
	} else if err != nil {
		return nil
	}

	// Only the result of a cas can be too long to be kept, and its status says enough.
	has := func(s kvop.Status) bool {
		return bytes.HasPrefix(bytes.TrimPrefix(result, []byte(`{"status":"`)), []byte(s))
	}
	var place kvop.Result
	_ = json.Unmarshal(result, &place)

	switch {
	case parsed.Verb == kvop.CAS && (has(kvop.Mismatch) || has(kvop.NotFound)):
		return errUnmet("the key %q does not match the old value of the cas", parsed.Key)
	case parsed.Verb == kvop.Add && has(kvop.BelowMin):
		return errBelowMin(string(parsed.Key))
	case has(kvop.Mismatch) && uint(place.Condition) < uint(len(parsed.Conditions)):
		return errUnmet("condition %d, on the key %q, does not hold", place.Condition, parsed.Conditions[place.Condition].Key)
	case has(kvop.BelowMin) && uint(place.Step) < uint(len(parsed.Steps)):
		return errUnmet("step %d would take the key %q below its min", place.Step, parsed.Steps[place.Step].Key)
	}
	return nil
}

func errBelowMin(key string) error { return errUnmet("the key %q would fall below its min", key) }

func errUnmet(format string, args ...any) error {
	return coded{error: fmt.Errorf("nothing has changed, because "+format, args...), code: exitApplication}
}
