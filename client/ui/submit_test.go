//go:build !quick

package ui

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func storeWithRules(t *testing.T, version uint64) *lab {
	c := replicatest.StartSigned(t, 4, fmt.Sprintf("state_machine: kv\ndurability: disk\nrules_version: %d\n", version))
	l := newLab(t, c, nil)
	l.await("All 4 replicas are working")
	return l
}

// failureOf submits an operation that must fail.
func (l *lab) failureOf(name, op string) failure {
	l.t.Helper()
	_, err := l.server.postSubmit(httptest.NewRequest("POST", "/api/submit?name="+name, strings.NewReader(op)))
	f, ok := errors.AsType[failure](err)
	if !ok {
		l.t.Fatalf("submitting %q gave the error %v, want one with a status", op, err)
	}
	return f
}

func TestANamedWriteIsRepeatedAfterAnOutageAndExecutedOnce(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		const add = `{"op":"add","key":"n","amount":1}`
		l := storeWithRules(t, rules.Latest)
		first := l.send("first", add)
		if repeat := l.send("first", add); repeat != first {
			t.Errorf("the repeat gave %+v, want %+v", repeat, first)
		}

		l.StopReplica(2)
		l.StopReplica(3)
		if f := l.failureOf("second", add); f.status != http.StatusGatewayTimeout {
			t.Errorf("without a quorum, the write ended with %d %q, want 504", f.status, f.text)
		}
		l.Restart(2)
		l.send("second", add)
		if got := l.send("read", "get n").Result; got != "2" {
			t.Errorf("two writes and their repeats have added %s", got)
		}
	})
}

func TestUnderRulesWithoutKeysTheFormWorksButInvitesNoRepeat(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := storeWithRules(t, rules.KeysSince-1)
		if got := l.send("first", "put a 1").Result; got != "OK" {
			t.Errorf("the result is %q, want OK", got)
		}

		f, _ := errors.AsType[failure](explainFailure(&pbftclient.UnknownError{Client: "alice", Number: 7}, false))
		if f.status != http.StatusFailedDependency || !strings.Contains(f.text, "pbft outcome alice 7") {
			t.Errorf("an unknown outcome gives %d %q, want 424 and a command", f.status, f.text)
		}
	})
}

func TestTheFormAndTheLogTellARefusalFromAValue(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := storeWithRules(t, rules.Latest)
		for i, c := range []struct {
			op      string
			refused bool
		}{
			{"put a ERROR: only a value", false},
			{"get a", false},
			{"get missing", false},
			{"cas a old new", true},
			{`{"op":"add","key":"n","amount":-1,"min":0}`, true},
			{"frobnicate", true},
		} {
			got := l.send(fmt.Sprint(i), c.op)

			var line logLine
			log := l.open("GET", fmt.Sprint("/api/log?from=", got.Batch), "")
			err := json.NewDecoder(log).Decode(&line)
			_ = log.Close()
			if err != nil || line.Op != c.op || got.Refused != c.refused || line.Refused != c.refused {
				t.Errorf("%s: the form has %+v, and the log %+v (%v); want refused = %v", c.op, got, line, err, c.refused)
			}
		}
	})
}

func TestAResultThatIsGoneIsAFailureUnlessItsBeginningShowsSuccess(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		s := storeWithRules(t, rules.Latest).server
		for beginning, want := range map[string]bool{"": true, "ERROR: too": true, "MISMATCH lo": true, "OK": false} {
			got, err := s.submissionOf([]byte("cas a b c"), &pbftclient.Result{Gone: true, Beginning: []byte(beginning)})
			if failed := err != nil || got.Refused; failed != want {
				t.Errorf("the beginning %q gave %+v and the error %v", beginning, got, err)
			}
		}
	})
}
