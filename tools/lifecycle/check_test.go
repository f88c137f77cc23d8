//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// wantError fails the test unless err contains text, or is nil if text is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if text == "" && err != nil || text != "" && (err == nil || !strings.Contains(err.Error(), text)) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

func TestTheLedgerChecksResults(t *testing.T) {
	for _, c := range []struct {
		name, machine string
		rounds        [][]string // Each round holds the results of requests that are in flight together.
		want          string
	}{
		{"in order", "log", [][]string{{"0"}, {"1"}, {"2"}}, ""},
		{"concurrent", "log", [][]string{{"1", "0"}, {"2"}}, ""},
		{"lost", "log", [][]string{{"0"}, {"1"}, {"1"}}, "was lost"},
		{"forked", "log", [][]string{{"0", "0"}}, "both got position 0"},
		{"twice", "log", [][]string{{"0"}, {"2"}}, "executed twice"},
		{"garbled", "log", [][]string{{"OK"}}, "not a position"},
		{"swapped", "kv", [][]string{{"OK"}, {"OK"}}, ""},
		{"mismatch", "kv", [][]string{{"OK"}, {"MISMATCH 2"}}, "was lost, or this one was executed twice"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLedger(c.machine)
			var errs []error
			for _, results := range c.rounds {
				var requests []*request
				for i := range results {
					requests = append(requests, l.begin(fmt.Sprint("client", i)))
				}
				for i, q := range requests {
					errs = append(errs, l.finish(q, results[i]))
				}
			}
			wantError(t, errors.Join(errs...), c.want)
		})
	}
}

func TestTheLedgerChecksReadsAndRepeats(t *testing.T) {
	l := newLedger("kv")
	wantError(t, l.checkCounter("a", "NOT_FOUND"), "")
	for range 300 {
		wantError(t, l.finish(l.begin("a"), "OK"), "")
	}
	wantError(t, l.checkCounter("a", "300"), "")
	wantError(t, l.checkCounter("a", "299"), `reads "299", want "300"`)
	some := l.sample("a", 3)
	if len(some) != 3 || some[0].Op != "cas a 299 300" || some[2].Number != 300-remembered+1 {
		t.Fatalf("the sample does not span the remembered requests: %+v", some)
	}
	wantError(t, checkRepeat(some[0], "OK"), "")
	wantError(t, checkRepeat(some[0], "MISMATCH 300"), "an answer changed")
}

// In the cluster that these tests use, replica 1 has been removed.
var (
	testNames = &names{
		subnet: "127.64.0", keys: map[int]string{1: "K1", 2: "K2", 3: "A", 4: "G"}, newest: 1,
		defaults: facts{"max_batch": "8192"},
	}
	testModel = &model{
		members: []member{{host: 1, key: 1}, {}, {host: 2, key: 2}}, admins: []int{3}, machine: "kv", raised: true,
		grants: map[string]grant{"alice": {4, "submit,read", 16}}, settings: map[string]int{"reply_bytes": 128 << 10},
	}
)

const (
	testConfiguration = `{"present": {"epoch": 3, "members": [0,2], "rules_version": 1, "app_version": 0, "values": [
		{"name": "replicas", "value": "3"}, {"name": "state_machine", "value": "kv"}, {"name": "admins[0]", "value": "A"},
		{"name": "max_batch", "value": "8192"}, {"name": "reply_bytes", "value": "128 KiB"},
		{"name": "nodes[0].key", "value": "K1"}, {"name": "nodes[0].host", "value": "127.64.0.1"},
		{"name": "nodes[0].port", "value": "12000"}, {"name": "nodes[0].peer_port", "value": "12100"},
		{"name": "nodes[2].key", "value": "K2"}, {"name": "nodes[2].host", "value": "127.64.0.2"},
		{"name": "nodes[2].port", "value": "12000"}, {"name": "nodes[2].peer_port", "value": "12100"}]}}`
	testGrants = `{"grants": [{"name": "alice", "key": "G", "rights": ["submit", "read"], "client_ids": 16}]}`
	testStatus = `{"status": "REPLICA_STATUS_NORMAL", "epoch": 3, "last_executed": 40}`
	testFile   = `
nodes:
  - {host: 127.64.0.1, port: 12000, key: K1}
  - {removed: true}
  - {host: 127.64.0.2, port: 12000, peer_port: 12100, key: K2}
admins: [A]
rules_version: 1
reply_bytes: 128 KiB
`
)

// observed returns the answers of a replica, with a piece of their text replaced.
func observed(t *testing.T, index int, old, changed string) *observation {
	t.Helper()
	o := &observation{index: index}
	for text, into := range map[string]any{
		testConfiguration: &o.configuration, testGrants: &o.grants, testStatus: &o.status,
	} {
		if err := json.Unmarshal([]byte(strings.ReplaceAll(text, old, changed)), into); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func TestAReplicaIsComparedWithTheModel(t *testing.T) {
	for _, c := range []struct{ old, changed, want string }{
		{"", "", ""},
		{"[0,2]", "[0,1,2]", "voters"},
		{"K2", "K1", "replica 2 is"},
		{"127.64.0.1", "127.64.0.9", "replica 0 is"},
		{"12000", "12050", "replica 0 is"},
		{"12100", "12150", "replica 0 is"},
		{`"A"}`, `"A"}, {"name": "admins[1]", "value": "B"}`, `admins is "A,B"`},
		{"128 KiB", "64 KiB", `reply_bytes is "65536", want "131072"`},
		{"8192", "4096", "max_batch is"},
		{`"max_batch"`, `"novel"`, "novel is"},
		{`"rules_version": 1`, `"rules_version": 0`, "rules_version is"},
		{`"app_version": 0`, `"app_version": 2`, "app_version is"},
		{`"read"`, `"admin"`, "grant alice is"},
		{"alice", "mallory", "grant mallory is"},
	} {
		wantError(t, checkReplica(observed(t, 0, c.old, c.changed), testModel.indexes(), testNames.facts(testModel)), c.want)
	}
}

func TestAClusterHasSettledOnlyIfEveryReplicaHas(t *testing.T) {
	for _, c := range []struct{ old, changed, want string }{
		{"", "", ""},
		{"NORMAL", "LEARNER", "LEARNER"},
		{"NORMAL", "CHANGING", ""},
		{`{"present"`, `{"next": {"epoch": 4}, "present"`, "has not begun epoch 4"},
		{`"epoch": 3`, `"epoch": 2`, "is in epoch 2"},
		{"[0,2]", "[0]", "has no vote"},
		{"40", "39", "not batch 40"},
	} {
		got := unsettled([]*observation{observed(t, 0, "", ""), observed(t, 2, c.old, c.changed)}, 1, 40)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("with %s: got %q, want %q", c.changed, got, c.want)
		}
	}
	if unsettled([]*observation{observed(t, 0, "NORMAL", "CHANGING"), observed(t, 2, "NORMAL", "CHANGING")}, 1, 40) == "" {
		t.Error("a cluster has settled although f+1 replicas are changing views")
	}
}

func TestAFileIsComparedWithTheModel(t *testing.T) {
	r, path := &run{names: *testNames}, filepath.Join(t.TempDir(), "pbft.yaml")
	for _, c := range []struct {
		old, changed string
		tunnels      bool
		want         string
	}{
		{"", "", false, ""},
		{"K2", "K3", false, "replica 2 is"},
		{"{removed: true}", "{host: 127.64.0.7, port: 12000, key: K7}", false, "replica 1 is"},
		{"[A]", "[B]", false, "admins is"},
		{"128 KiB", "64 KiB", false, "reply_bytes is"},
		{"reply_bytes: 128 KiB", "", false, "reply_bytes is"},
		{"rules_version: 1", "", false, "rules_version is"},
		{"admins", "max_batch: 256\nadmins", false, "max_batch is"},
		{"12000", "12050", false, "replica 0 is"},
		{"12000", "12050", true, ""},
		{"", "", true, "lost the addresses of its tunnels"},
	} {
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(testFile, c.old, c.changed)), 0o644); err != nil {
			t.Fatal(err)
		}
		wantError(t, r.checkFile(path, testModel, c.tunnels), c.want)
	}
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(testFile, "127.64.0.2, port: 12000",
		"127.64.0.9, port: 12050")), 0o644); err != nil {
		t.Fatal(err)
	}
	wantError(t, r.checkFile(path, testModel, true), "replica 2 is") // Its tunnel leads to another host.
	wantError(t, r.checkFile(path, testModel, true, 2), "")
}

func TestOnlyATimeoutIsRepeated(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{&commandError{code: exitUnknown}, true},
		{&commandError{code: exitFailed, stderr: "the change is ordered, and has not begun within 1m0s"}, true},
		{&commandError{code: exitFailed, stderr: "context deadline exceeded"}, true},
		{&commandError{code: exitFailed, stderr: "its settings do not match its state"}, false},
		{&commandError{code: 3, stderr: "refused within 1s"}, false},
	} {
		if got := timedOut(c.err); got != c.want {
			t.Errorf("timedOut(%v) = %t, want %t", c.err, got, c.want)
		}
	}
}

func TestADaemonMustNeitherEndNorRaiseAnAlarm(t *testing.T) {
	for output, alarm := range map[string]string{
		"status normal":                 "",
		"diverged: at 128":              "host-1.log: diverged: at 128",
		"status normal\npanic: nil map": "host-1.log: panic: nil map",
	} {
		r := newRun(&options{patience: time.Minute}, t.TempDir(), testModel)
		ctx, abort := context.WithCancelCause(t.Context())
		r.abort = abort
		cmd := exec.Command("sh", "-c", "cat >&2")
		cmd.Stdin = strings.NewReader(output + "\n")
		p, err := cluster.StartProcess(cmd, filepath.Join(r.dir, "host-1.log"))
		if err != nil {
			t.Fatal(err)
		}
		r.watch("host-1", p)
		<-ctx.Done()
		wantError(t, context.Cause(ctx), "host-1: sh -c cat >&2 ended unexpectedly")
		wantError(t, r.checkLogs(), alarm)
	}
}
