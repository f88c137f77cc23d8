//go:build !quick

package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// inBothStores runs a test against kv and etcd.
func inBothStores(t *testing.T, test func(t *testing.T, application string)) {
	for _, application := range []string{"kv", "etcd"} {
		t.Run(application, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) { test(t, application) })
		})
	}
}

func TestKeysAndValuesStayAsTheyWereWritten(t *testing.T) {
	inBothStores(t, func(t *testing.T, application string) {
		r := startSigned(t, "rules_version: 4", "state_machine: "+application)
		prints := func(want string, args ...string) {
			t.Helper()
			if got := r.want(t, exitOK, args...); got != want {
				t.Errorf("%q printed %q, want %q", args, got, want)
			}
		}

		prints("", "list")
		for _, value := range []string{"", "-", " two  words\n", "NOT_FOUND", "ERROR no", "\xff\x00"} {
			prints("OK\n", "put", "a/é", value)
			prints(value, "get", "a/é")
		}
		prints("OK\n", "put", "b\nc", "x")
		prints("a/é\n\"b\\nc\"\n", "list")
		prints(`{"key":"a/é","key_base64":"YS/DqQ=="}`+"\n", "list", "a/", "--json")

		for range 2 {
			prints("1\n", "del", "a/é", "--client", "admin/job", "--number", "1", "--session", "7")
		}
		prints("0\n", "delete", "a/é")
		r.want(t, exitAbsent, "get", "a/é")
		r.want(t, exitUsage, "delete", "", "--prefix")

		if application == "kv" {
			r.wants(t, exitUsage, "space", "put", "b c", "x")
			r.wants(t, exitUsage, "one key at a time", "delete", "b", "--prefix")
		} else {
			prints("OK\n", "put", "b c", "x")
			prints("2\n", "delete", "b", "--prefix")
		}

		alice := r.grantAlice(t)
		r.keyWith(t, "bob", "submit")
		r.want(t, exitOK, "space", "set", "bob/", "--write", "bob", "--quota", "1MiB")
		r.want(t, exitApplication, alice, "put", "bob/x", "1")
		r.want(t, exitApplication, alice, "delete", "bob/x")
	})
}

func TestKeysMayHaveSpacesOnceTheRulesAreRaised(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		newKV := func() statemachine.StateMachine { return new(kv.WithPast) }
		settings := map[string]string{"rules_version": "5", "state_machine": "kv"}
		r := withFiles(t, replicatest.StartApp(t, newKV, replicatest.Options{Keys: true, Settings: settings}))
		reader := r.keyWith(t, "reader", "query")

		r.want(t, exitOK, "put", "my", "own")
		r.want(t, exitApplication, "submit", `{"op":"delete","key":"my"}`)
		r.wants(t, exitUsage, "rules_version 6", reader, "get", "my key")
		_, err := plainRead(t, r.Conn(1), `{"op":"list"}`)
		wantAll(t, fmt.Sprint(err), "rules_version 6")

		// The file keeps the earlier version.
		r.want(t, exitOK, "member", "set", "rules_version=6")
		r.want(t, exitOK, "put", "my key", "\xff \n")
		r.RestartAll()

		r.wants(t, exitOK, "\xff \n", reader, "get", "my key")
		r.wants(t, exitOK, "my\nmy key\n", reader, "list")
		r.wants(t, exitOK, "my key\n", reader, "list", "my ")
		r.wants(t, exitApplication, "the limit is 1024", "put", strings.Repeat(" ", 1025), "x")
		r.wants(t, exitOK, "1\n", "delete", "my key")
		r.wants(t, exitOK, "0\n", "delete", "my key")
		r.want(t, exitAbsent, reader, "get", "my key")
		r.wants(t, exitOK, "own", reader, "get", "my")
	})
}

func TestAKeyExpiresOnceTheRulesAreRaised(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		newKV := func() statemachine.StateMachine { return new(kv.WithPast) }
		settings := map[string]string{"rules_version": "7", "state_machine": "kv"}
		r := withFiles(t, replicatest.StartApp(t, newKV, replicatest.Options{Keys: true, Settings: settings}))

		put := []string{"put", "lock", "mine", "--ttl", "1m", "--idempotency-key", "k"}
		r.wants(t, exitUsage, "rules_version 8", put...)
		r.wants(t, exitApplication, "rules_version 8", "submit", `{"op":"add","key":"n","amount":1}`)
		r.wants(t, exitUsage, "above 0", "put", "lock", "mine", "--ttl", "0")

		r.want(t, exitOK, "member", "set", "rules_version=8")
		r.want(t, exitOK, put...)
		r.wants(t, exitOK, "mine", "get", "lock")
		time.Sleep(time.Minute + time.Second)
		r.want(t, exitAbsent, "get", "lock")
	})
}

func TestPutRefusesEmptyInput(t *testing.T) {
	inBothStores(t, func(t *testing.T, application string) {
		r := startCluster(t, "state_machine: "+application)
		r.want(t, exitOK, "put", "colour")

		empty := newTestbed("")
		empty.want(t, exitUsage, "put", "colour", "-c", r.file)
		wantAll(t, empty.stderr.String(), "put -- colour ''")
		r.wants(t, exitOK, "from stdin", "get", "colour")
	})
}

func TestListReadsAllPages(t *testing.T) {
	inBothStores(t, func(t *testing.T, application string) {
		r := startCluster(t, "rules_version: 6\nstate_machine: "+application)
		client := r.Client("writer")

		var want strings.Builder
		var writes sync.WaitGroup
		for i := range 2100 {
			key := fmt.Sprintf("%01000d", i)
			fmt.Fprintln(&want, key)

			put := []byte("put " + key + " x")
			if application == "etcd" {
				put = (&op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Put, Span: op.Span{Key: []byte(key)}}}).Encode()
			}
			writes.Go(func() { sure(client.Submit(t.Context(), put)) })
		}
		writes.Wait()

		if got := r.want(t, exitOK, "list"); got != want.String() {
			t.Errorf("the list has %d lines, want 2100 in order", strings.Count(got, "\n"))
		}

		// With kv, the list has to change to the JSON form on its second page.
		before := fmt.Sprintf("%01000d", 1500)
		r.want(t, exitOK, "put", before+" b", "x")
		if got := r.want(t, exitOK, "list"); got != strings.Replace(want.String(), before, before+"\n"+before+" b", 1) {
			t.Errorf("the list has %d lines, want 2101 in order", strings.Count(got, "\n"))
		}
	})
}

func TestOtherApplicationsAreNotTakenForStores(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		for _, line := range []string{"put deposit 1", "get deposit", "del deposit", "list deposit"} {
			r.wants(t, exitUsage, `the cluster runs "log"`, strings.Fields(line)...)
		}
		r.wantDeposits(t, 0)
	})
}

func TestTheLineBreakOfEchoIsNoPartOfAKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		pipe := func(r *running, stdin, want string) {
			t.Helper()
			b := newTestbed(stdin)
			b.want(t, exitOK, "submit", "-c", r.file)
			if got := b.stdout.String(); got != want {
				t.Errorf("%q gave %q, want %q", stdin, got, want)
			}
		}

		store := startSigned(t, "rules_version: 8", "state_machine: kv")
		for _, end := range []string{"\n", "\r\n", "\n\n"} {
			pipe(store, "put colour red"+end, "OK")
			pipe(store, "get colour"+end, "red"+end)
			pipe(store, "list col"+end, "OK colour")
			pipe(store, "delete colour"+end, "OK")
		}

		log := startSigned(t)
		pipe(log, "delete colour\n", "0")
		log.wants(t, exitOK, `"delete colour\n"`, "dump")
	})
}

func TestAFileWithoutTheApplicationStillFindsTheStore(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8", "state_machine: kv")
		text := strings.Replace(string(sure(os.ReadFile(r.file))), "state_machine: kv", "", 1)
		if err := os.WriteFile(r.file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		r.want(t, exitOK, "put", "colour", "red")
		r.wants(t, exitOK, "red", "get", "colour")
		r.wants(t, exitApplication, `"refused":true`, "submit", "--json", "cas colour green blue")
	})
}

func TestALongListShowsOneMoment(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 8", "state_machine: kv")
		reader := r.keyWith(t, "reader", "query")
		store := pbftkv.New(r.Client("writer"))

		steps := []pbftkv.Step{pbftkv.Put{Key: "a-job"}}
		for i := range 1100 {
			steps = append(steps, pbftkv.Put{Key: fmt.Sprintf("m%04d", i)})
		}
		for some := range slices.Chunk(steps, 100) {
			sure(store.Atomic(t.Context(), nil, some...))
		}

		ctx, stop := context.WithCancel(t.Context())
		var mover sync.WaitGroup
		defer mover.Wait()
		defer stop()
		mover.Go(func() {
			for from, to := "a-job", "z-job"; ctx.Err() == nil; from, to = to, from {
				_, _ = store.Atomic(ctx, nil, pbftkv.Delete{Key: from}, pbftkv.Put{Key: to})
			}
		})

		for range 5 {
			if out := r.want(t, exitOK, reader, "list"); strings.Count(out, "job") != 1 || strings.Count(out, "\n") != 1101 {
				t.Fatalf("the list has %d keys, and the job %d times", strings.Count(out, "\n"), strings.Count(out, "job"))
			}
		}

		out := r.want(t, exitOK, reader, "list", "--after", "m0009", "--limit", "1050")
		if keys := strings.Fields(out); len(keys) != 1050 || keys[0] != "m0010" || keys[1049] != "m1059" {
			t.Errorf("got %d keys, want those from m0010 to m1059: %.40q", len(keys), out)
		}
	})
}
