//go:build !quick

package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestTheRecoveriesOfAReleaseKeepTheEntriesOfTheLog(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	reserveStoreAddresses(t)
	dir := unpackSample(t, "0.11-recovery.tgz")

	// The backup was taken before green was written.
	for stage, want := range map[string]string{"sealing": "red green new", "restoring": "red new"} {
		t.Run(stage, func(t *testing.T) {
			l := &lab{T: t, programs: programs, dir: filepath.Join(dir, stage)}
			l.finishSeal()
			l.start("pbftd --all", "")
			l.output("pbft status --wait --timeout 2m")
			l.output("pbft submit new --timeout 1m")

			var ops []string
			for _, entry := range l.dump(l.output("pbft dump")) {
				ops = append(ops, fmt.Sprint(entry[1]))
			}
			if got := strings.Join(ops, " "); got != want {
				t.Errorf("the log has the entries %q, want %q", got, want)
			}
		})
	}
}

// The seal also moves the replicas, because the sample has the ports that everybody uses.
func TestTheCommandsRaiseTheKeylessClusterOfARelease(t *testing.T) {
	longtest.Slow(t)
	l := &lab{T: t, programs: build(t), dir: unpackSample(t, "0.11-log.tgz")}

	flags := fmt.Sprint("--set rules_version=", rules.Latest)
	for i := range 4 {
		flags += fmt.Sprintf(" --address %d=%s,%d", i, testport.Addr(testport.Reserve(t)), testport.Reserve(t))
	}
	for i := range 4 {
		l.output(fmt.Sprintf("pbftd recover seal --index %d %s >%[1]d.vote", i, flags))
	}
	l.finishSeal()

	l.start("pbftd --all", "")
	status := l.output("pbft status --wait --timeout 2m")
	if !strings.Contains(status, fmt.Sprintf(" %d/%[1]d ", rules.Latest)) {
		t.Errorf("the cluster does not follow the newest rules:\n%s", status)
	}
	if got, want := l.dump(l.output("pbft dump")), l.dump(string(l.read("dump.json"))); !reflect.DeepEqual(got, want) {
		t.Errorf("the dump is %v, but the release printed %v", got, want)
	}
}

func TestTheUserOfAReleasesProxyCanRepeatTheirWrites(t *testing.T) {
	longtest.Slow(t)
	programs := build(t)
	reserveStoreAddresses(t)

	l := &lab{T: t, programs: programs, dir: unpackSample(t, "0.11-kv.tgz")}
	l.start("pbftd --all", "")
	addr := testport.Addr(testport.Reserve(t))
	l.start("pbft --key proxy.pem serve --users-file users.htpasswd --listen "+addr, addr)

	login := func(password string) string {
		return "Basic " + base64.StdEncoding.EncodeToString([]byte("ann:"+password))
	}
	for _, round := range []string{"saved", "logged"} {
		const visit = `{"idempotency_key":"%s-visit","data":{"op":"add","key":"north/%[1]s/visits","amount":1}}`
		body := fmt.Sprintf(visit, round)
		if status, answer := l.post("http://"+addr+"/request", login("red"), body); status != http.StatusUnauthorized {
			t.Errorf("a wrong password gets %d %s", status, answer)
		}

		var got, want struct {
			ID       [2]uint64
			Seq      uint64
			Result   struct{ Status, Value string }
			Repeated bool
		}
		must(0, json.Unmarshal(l.read("proxied-"+round+".json"), &want))
		want.Repeated = true

		_, answer := l.post("http://"+addr+"/request", login("green"), body)
		must(0, json.Unmarshal(answer, &got))
		if got != want {
			t.Errorf("the repeat gets %s, want %+v", answer, want)
		}
	}
}

// dump parses the output of "pbft dump", in which each entry is a request's id and its operation.
func (l *lab) dump(text string) (entries [][2]any) {
	l.Helper()
	if err := json.Unmarshal([]byte(text), &entries); err != nil {
		l.Fatalf("%v in the dump %s", err, text)
	}
	return entries
}
