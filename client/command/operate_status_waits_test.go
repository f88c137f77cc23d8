//go:build !quick

package command

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A labourer takes the time that each operation names, such as "20ms".
type labourer struct{}

func (labourer) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		cost, _ := time.ParseDuration(strings.TrimSpace(string(op.Data)))
		time.Sleep(cost)
		r.Add(nil)
	}
}

// startLabour starts a cluster of labourers, whose primary holdRequests can turn into a liar. Its clients retry only
// after 3 s, like those that a liar has got used to slow answers.
func startLabour(t *testing.T, keys bool, settings map[string]string) *running {
	id := demofault.ClusterID("waits")
	all := map[string]string{"view_change_timeout": "2", "client_retry": "3", "cluster_id": fmt.Sprintf("%x", id[:])}
	maps.Copy(all, settings)

	app := func() statemachine.StateMachine { return labourer{} }
	c := replicatest.StartApp(t, app, replicatest.Options{Keys: keys, Settings: all})
	if !keys {
		return &running{Cluster: c}
	}
	return withFiles(t, c)
}

// holdRequests makes the primary hold each request for a second, until the returned function is called.
func holdRequests(t *testing.T) (stop func()) {
	demofault.Obey(strings.NewReader("waits " + demofault.Hold + "\n"))
	stop = func() { demofault.Obey(strings.NewReader("waits " + demofault.None + "\n")) }
	t.Cleanup(stop)
	return stop
}

// keepCalling makes each of the given number of callers repeat a call, until the returned function is called.
func keepCalling(t *testing.T, callers int, pause time.Duration, call func(context.Context, int)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			time.Sleep(pause * time.Duration(i) / time.Duration(callers))
			for ; ctx.Err() == nil; time.Sleep(pause) {
				call(ctx, i)
			}
		})
	}

	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// keepWriting is like keepCalling, for Go clients whose names begin with prefix.
func (r *running) keepWriting(t *testing.T, prefix string, names, each int, cost, pause time.Duration) (stop func()) {
	var clients []*pbftclient.Client
	for i := range names {
		clients = append(clients, r.Client(fmt.Sprint(prefix, i)))
	}
	return keepCalling(t, names*each, pause, func(ctx context.Context, i int) {
		_, _ = clients[i%names].Submit(ctx, []byte(cost.String()))
	})
}

// watchProblems asks for the status every second. It returns the kinds of problems in the order in which they came and
// went, with "none" for a time without any, and the last text.
func (r *running) watchProblems(t *testing.T, period time.Duration) (kinds, text string) {
	t.Helper()
	var seen []string
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(time.Second) {
		s := sure(r.AdminClient().Status(t.Context()))
		kind := "none"
		for _, p := range s.Problems {
			if p.Replica < 0 {
				kind = p.Kind
				text = p.Text
			}
		}
		seen = append(seen, kind)
	}
	return strings.Join(slices.Compact(seen), " "), text
}

func (r *running) wantProblems(t *testing.T, period time.Duration, want string) (text string) {
	t.Helper()
	got, text := r.watchProblems(t, period)
	if got != want {
		t.Fatalf("the problems were %q, want %q; the last said: %s", got, want, text)
	}
	if text != "" {
		t.Log(text)
	}
	return text
}

func (r *running) wantView(t *testing.T, want uint64) {
	t.Helper()
	if got := r.Status(1).GetView(); got != want {
		t.Fatalf("the cluster is in view %d, want %d", got, want)
	}
}

func TestOperatorsSeeAndRemoveAPrimaryThatHoldsACrowdsRequests(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startLabour(t, true, nil)
		r.keepWriting(t, "crowd", 20, 1, 0, time.Second)
		r.wantProblems(t, 5*time.Second, "none")

		stopLying := holdRequests(t)
		text := r.wantProblems(t, 30*time.Second, "none slow_primary")
		r.wantView(t, 0)

		r.wants(t, exitOK, "warning: for ", "status")
		r.wants(t, exitOK, "requests keep waiting", "status", "--wait")
		r.wants(t, exitOK, `"kind":"slow_primary"`, "status", "--json")
		r.wants(t, exitOK, "the primary, replica 0, is holding", "--key", r.Keys[2], "status")
		r.wants(t, exitOK, "the primary, replica 0, is holding", "--key", r.Keys[2], "status", "--wait")
		r.wants(t, exitOK, `"kind":"slow_primary"`, "--key", r.Keys[2], "status", "--json")

		// Two operators type the command as it is printed.
		printed := regexp.MustCompile(`2 other replicas run "pbft (--key replica.pem accuse \d)"`).FindStringSubmatch(text)
		if printed == nil {
			t.Fatalf("the warning names no command for an unwilling primary: %s", text)
		}
		for _, operator := range []int{2, 3} {
			r.want(t, exitOK, strings.Fields(strings.Replace(printed[1], "replica.pem", r.Keys[operator], 1))...)
		}
		stopLying()
		r.wantView(t, 1)
		r.wantProblems(t, 25*time.Second, "none")
	})
}

func TestAFloodDoesNotHideThatRequestsAreHeld(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startLabour(t, true, nil)
		accomplice := r.Client("mallory")
		victims := []*pbftclient.Client{r.Client("victim0"), r.Client("victim1")}
		holdRequests(t)

		// The accomplice has too many bytes outstanding to bring a witness against its own primary.
		op := []byte("15ms" + strings.Repeat(" ", 8<<10))
		keepCalling(t, 120, 500*time.Millisecond, func(ctx context.Context, _ int) { _, _ = accomplice.Submit(ctx, op) })
		time.Sleep(5 * time.Second)

		// The backups would replace a primary that passes small requests over, so only larger ones need the warning.
		large := []byte(strings.Repeat(" ", 8<<10))
		keepCalling(t, len(victims), time.Second, func(ctx context.Context, i int) { _, _ = victims[i].Submit(ctx, large) })

		text := r.wantProblems(t, 30*time.Second, "none overloaded")
		r.wantView(t, 0)
		if !strings.Contains(text, "as a cover") || !strings.Contains(text, "accuse 0") {
			t.Errorf("the warning must admit that the load may be a cover, and name the remedy: %s", text)
		}
	})
}

func TestOverloadIsNeverBlamedOnThePrimaryAndABurstIsNotReported(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startLabour(t, true, nil)
		stop := r.keepWriting(t, "busy", 30, 1, 60*time.Millisecond, 0)
		r.wantProblems(t, 10*time.Second, "none")
		stop()
		r.wantProblems(t, 30*time.Second, "none")

		stop = r.keepWriting(t, "busy", 30, 1, 60*time.Millisecond, 0)
		r.wantProblems(t, 30*time.Second, "none overloaded")
		stop()
		r.keepWriting(t, "busy", 2, 1, 0, 5*time.Second)
		r.wantProblems(t, 30*time.Second, "overloaded none")
		r.wantView(t, 0)
	})
}

func TestTheBackupsTimeTheRequestsOfJSONCallers(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startLabour(t, false, map[string]string{"client_retry": "1"})
		transport := testport.Transport()
		t.Cleanup(transport.CloseIdleConnections)
		keepCalling(t, 60, 10*time.Millisecond, func(ctx context.Context, i int) {
			body := strings.NewReader(`{"data":"30ms"}`)
			request := sure(http.NewRequestWithContext(ctx, http.MethodPost, r.URL(i%4, "/request"), body))
			if response, err := transport.RoundTrip(request); err == nil {
				_ = response.Body.Close()
			}
		})

		text := r.wantProblems(t, 30*time.Second, "none overloaded")
		if !strings.Contains(text, `"pbft accuse 0 --replica INDEX"`) {
			t.Errorf("the warning must name the command for a cluster without keys: %s", text)
		}

		response := sure((&http.Client{Transport: transport}).Get(r.URL(1, "/metrics")))
		defer func() { _ = response.Body.Close() }()
		raised := regexp.MustCompile(`pbft_long_wait_seconds\{cause="(\w+)"\} [1-9]`)
		if got := raised.FindAllSubmatch(sure(io.ReadAll(response.Body)), -1); len(got) != 1 ||
			string(got[0][1]) != "overloaded" {
			t.Errorf("a backup's metrics report %q, want long waits because of overload", got)
		}
	})
}

func TestOneClientCannotHaveThePrimaryBlamedForItsWaits(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startLabour(t, true, nil)
		alice := r.Client("alice")
		keepCalling(t, 8, 0, func(ctx context.Context, i int) {
			_, _ = sure(alice.Session(fmt.Sprint("alice/", i))).Submit(ctx, []byte("250ms"))
		})

		text := r.wantProblems(t, 30*time.Second, "none client_waits")
		if !strings.Contains(text, `client "alice" says`) || strings.Contains(text, "primary") {
			t.Errorf("the warning must name the client, and not the primary: %s", text)
		}
	})
}

func TestARepeatedRequestIsTheSameWhateverWaitItReports(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		alice := startLabour(t, true, nil).Client("alice")
		numbered := sure(alice.Session("alice/numbered"))
		for name, write := range map[string]func() (pbftclient.Result, error){ //maporder: the cases are independent
			"key":    func() (pbftclient.Result, error) { return alice.SubmitOnce(t.Context(), "k", []byte("0s")) },
			"number": func() (pbftclient.Result, error) { return numbered.SubmitNumber(t.Context(), 7, []byte("0s")) },
		} {
			var batches []uint64
			for _, wait := range []string{"1200ms", "1500ms", "0s"} {
				sure(alice.Submit(t.Context(), []byte(wait)))
				batches = append(batches, sure(write()).N)
			}
			if len(slices.Compact(slices.Clone(batches))) != 1 {
				t.Errorf("with the same %s, the write was executed in the batches %v, want only one", name, batches)
			}
		}
	})
}

func TestClientsDoNotReportTheTimeThatTheirOwnUplinksTake(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startLabour(t, true, nil)
		clients := []*pbftclient.Client{r.Client("alice"), r.Client("bob")}
		testport.Shape(t, r.Addr(0), testport.Link{BytesPerSecond: 300_000})

		var slow atomic.Int64
		keepCalling(t, len(clients), 0, func(ctx context.Context, i int) {
			began := time.Now()
			if _, err := clients[i].Submit(ctx, make([]byte, 200_000)); err == nil && time.Since(began) > time.Second {
				slow.Add(1)
			}
		})
		r.wantProblems(t, 30*time.Second, "none")
		if slow.Load() < 20 {
			t.Errorf("only %d writes were slow, which would not have been reported anyway", slow.Load())
		}
	})
}

func TestDistanceAndViewChangesAreNoLongWaits(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startLabour(t, true, nil)
		testport.Spread(t, r.Config.Nodes, 300*time.Millisecond)
		time.Sleep(70 * time.Second) // The replicas remember the shortest round trip for a minute.
		r.keepWriting(t, "far", 3, 1, 0, 0)
		r.wantProblems(t, 40*time.Second, "none")

		r.StopReplica(int(r.Status(1).GetPrimary()))
		time.Sleep(5 * time.Second)
		r.wantProblems(t, 40*time.Second, "none")
	})
}
