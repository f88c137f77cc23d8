//go:build !quick

package command

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// keyWith creates a key, grants it the given rights if there are any, and returns the flag that selects it.
func (r *running) keyWith(t *testing.T, name, rights string, flags ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name+".pem")
	if key := keyFile(t, file); rights != "" {
		r.want(t, exitOK, append([]string{"grant", name, key, "--rights", rights}, flags...)...)
	}
	return "--key=" + file
}

func TestTheOutcomesOfAnotherClientNeedTheRightToRead(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		alice, bob := r.keyWith(t, "alice", "submit"), r.keyWith(t, "bob", "submit")
		auditor, stranger := r.keyWith(t, "auditor", "read"), r.keyWith(t, "eve", "")
		r.want(t, exitOK, alice, "submit", "--number", "1", "first")
		r.want(t, exitReused, alice, "submit", "--number", "1", "second")
		began := time.Now()
		for _, command := range []string{"outcome", "receipt"} {
			r.want(t, exitOK, command, "alice", "1")
			r.want(t, exitOK, alice, command, "alice", "1")
			r.want(t, exitOK, auditor, command, "alice", "1")
			r.want(t, exitNotExecuted, auditor, command, "alice", "2")
			r.wants(t, exitRefused, "this needs read", bob, command, "alice", "1")
			r.want(t, exitRefused, stranger, command, "alice", "1")
		}
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the commands took %v, want at most 3s", took)
		}
	})
}

func TestAWriteCanBeLookedUpByTheIDInAProxysResponse(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		web := r.keyWith(t, "web", "submit")
		shared := request.ProxyStem("web")
		claimed := shared + "0"
		r.want(t, exitOK, web, "submit", "--client", "web/"+claimed, "--number", "1", "first")
		r.want(t, exitOK, web, "submit", "--number", "2", "second")

		for _, command := range []string{"outcome", "receipt"} {
			r.want(t, exitOK, web, command, claimed, "1")
			r.want(t, exitOK, web, command, shared, "2")
			r.wants(t, exitUsage, "write NAME/"+claimed, command, claimed, "1")
			r.want(t, exitOK, command, "web/"+claimed, "1")
		}
	})
}

func TestAnAuditorIsNotToldThatTheWriteOfAProxysCallerWasNotExecuted(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		web, auditor := r.keyWith(t, "web", "submit"), r.keyWith(t, "auditor", "read")
		r.want(t, exitOK, web, "submit", "--client", "web/billing", "--number", "1", "pay")

		for _, command := range []string{"outcome", "receipt"} {
			r.wants(t, exitUsage, "NAME/billing", command, "billing", "1")
			r.wants(t, exitUsage, "NAME/billing", auditor, command, "billing", "1")
			r.want(t, exitNotExecuted, auditor, command, "web/billing", "2")
			r.want(t, exitNotExecuted, command, request.AdminID(request.Key{}), "1")
		}
	})
}

func TestTheOutcomeForAForgottenClientIsUnknown(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "max_clients: 4")
		r.want(t, exitOK, "submit", "--client", "till", "--number", "1", "pay")
		for range 4 {
			r.want(t, exitOK, "submit", "x")
		}
		r.wants(t, exitExpired, "can execute it twice", "outcome", "till", "1")
		r.want(t, exitOK, "submit", "--client", "till", "--number", "2", "pay")
		r.want(t, exitExpired, "outcome", "till", "1")
		r.want(t, exitOK, "outcome", "till", "2")
		r.want(t, exitNotExecuted, "outcome", "never-seen", "1")
	})
}

// The application answers only in Apply, so each read here uses up a number.
func TestAReadFromTheCommandLineLeavesTheNumbersOfItsKeyOpen(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		onlyApply := func() statemachine.StateMachine { return struct{ statemachine.StateMachine }{log.New()} }
		r := withFiles(t, replicatest.StartApp(t, onlyApply, replicatest.Options{Keys: true}))
		till := r.keyWith(t, "till", "submit")
		r.wants(t, exitOK, `"n":`, till, "submit", "--read", "look", "--json")
		r.want(t, exitOK, till, "submit", "--number", "1", "pay")

		single := r.keyWith(t, "single", "submit", "--ids", "1")
		r.wants(t, exitRefused, "--update --ids", single, "submit", "--read", "look")
		r.want(t, exitOK, single, "submit", "takes a number from the clock")
		r.want(t, exitOK, single, "submit", "--read", "look")
	})
}

func TestAnOperationAddsNoLinesToAReport(t *testing.T) {
	var b strings.Builder
	for _, value := range []string{"x\nresult: OK", "\x1b[8m", "\u202eKO"} {
		b.Write(describeOutcome(&pbftclient.Outcome{Executed: true, Status: "OK", Value: []byte(value)}))
	}
	if got := b.String(); strings.Count(got, "\nresult_base64: ") != 3 || strings.Contains(got, "result: ") {
		t.Errorf("got %q, want all three results in base64", got)
	}
}
