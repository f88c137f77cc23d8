//go:build linux

package balancers

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	keyedWrites = 10_000
	curls       = 20 // curls is the number of curl processes that share the writes.
	kills       = 6
)

func TestEveryWriteOfCurlRunsOnceAlthoughAnswersAreLostAndServersKilled(t *testing.T) {
	if *bin == "" {
		t.Skip("run this test with: bash .ci/run balancers")
	}
	t.Run("proxies", func(t *testing.T) { checkKeyedWrites(t, false) })
	t.Run("replicas without keys", func(t *testing.T) { checkKeyedWrites(t, true) })
}

func checkKeyedWrites(t *testing.T, noKeys bool) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	defer cancel()
	l := &lab{t: t, ctx: ctx}

	var err error
	l.Cluster, err = cluster.New(ctx, cluster.Options{
		Dir: t.TempDir(), NoKeys: noKeys, StartLimit: patience, Settings: []string{"rules_version: 7", "durability: disk"},
		Programs: cluster.Programs{"pbft": filepath.Join(*bin, "pbft"), "pbftd": filepath.Join(*bin, "pbftd")},
	})
	l.must(err)
	t.Cleanup(l.Close)
	l.must(l.Start(ctx))

	balancer := &forgetful{servers: []string{l.Endpoint(0), l.Endpoint(1), l.Endpoint(2), l.Endpoint(3)}}
	if !noKeys {
		l.must(l.Await(ctx, func() error { return l.Grant(ctx, "web") }))
		l.startProxy(0)
		l.startProxy(1)
		balancer.servers = []string{l.at(8080), l.at(8090)}
	}
	listener, err := net.Listen("tcp", l.at(jsonPort))
	l.must(err)
	server := &http.Server{Handler: balancer, ReadHeaderTimeout: patience}
	go func() { _ = server.Serve(listener) }()
	defer func() { _ = server.Close() }()

	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for i := range curls {
		writers.Go(func() { l.curl(i) })
	}
	l.killInTurn(balancer)
	writers.Wait()

	l.checkResponses(balancer)
}

// killInTurn kills a replica, and a proxy if there are any, whenever another part of the writes has been answered.
// Between two kills, it also changes the proxies' key.
func (l *lab) killInTurn(balancer *forgetful) {
	for kill := range kills {
		if !l.NoKeys && kill == kills/2 {
			l.awaitAnswers(balancer, keyedWrites/2)
			l.changeKey()
		}
		l.awaitAnswers(balancer, (kill+1)*keyedWrites/(kills+1))

		// The primary comes first, and each later victim is the previous one's successor.
		victim := kill % l.Replicas
		l.Procs[victim].Kill()
		l.must(l.StartReplica(victim))
		if !l.NoKeys {
			l.proxies[kill%2].Kill()
			l.startProxy(kill % 2)
		}
		l.must(l.AwaitReady(l.ctx))
	}
}

func (l *lab) awaitAnswers(balancer *forgetful, n int) {
	for balancer.answered.Load() < int64(n) && !l.t.Failed() {
		l.must(l.ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
}

// changeKey takes the manual's first two steps, and waits until both proxies have moved. Those that start later have to
// find the next key too.
func (l *lab) changeKey() {
	l.must(os.Mkdir(l.Path("next"), 0o700))
	key, err := l.NewKey(l.ctx, "pbft", "next/web.pem")
	l.must(err)
	l.must(os.Rename(l.Path("next/web.pem"), l.Path("web.pem.next")))
	_, err = l.Run(l.ctx, "pbft", "grant", "web", key, "--update")
	l.must(err)

	for _, proxy := range l.proxies {
		l.must(l.Await(l.ctx, func() error {
			if !strings.Contains(proxy.Log(), "moved to its next key") {
				return fmt.Errorf("%s has not moved to its next key", proxy)
			}
			return nil
		}))
	}
}

// curl makes one share of the writes, with the options that the manual recommends. Each response goes to a file.
func (l *lab) curl(share int) {
	var transfers []string
	for i := share; i < keyedWrites; i += curls {
		transfers = append(transfers, fmt.Sprintf(`url = "http://%s/request"
			header = "Idempotency-Key: invoice-%d"
			data = "{\"data\":\"pay %[2]d\"}"
			output = %q
			retry = 60
			retry-delay = 1
			retry-all-errors
			fail
			`, l.at(jsonPort), i, l.Path(fmt.Sprint("response-", i))))
	}

	cmd := exec.CommandContext(l.ctx, "curl", "-q", "--silent", "--show-error", "--config", "-")
	cmd.Env = []string{} // The calls must not go to an HTTP proxy.
	cmd.Stdin = strings.NewReader(strings.Join(transfers, "next\n"))
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Errorf("curl: %v: %.2000s", err, out)
	}
}

// checkResponses compares the responses with the log.
func (l *lab) checkResponses(balancer *forgetful) {
	dump, err := l.Run(l.ctx, "pbft", "dump", "--json")
	l.must(err)

	positions := map[string][]string{}
	for i, line := range strings.Split(strings.TrimSpace(dump.Stdout.String()), "\n") {
		var entry struct{ Op string }
		l.must(json.Unmarshal([]byte(line), &entry))
		positions[entry.Op] = append(positions[entry.Op], fmt.Sprint(i))
	}

	repeats := 0
	for i := range keyedWrites {
		var response struct {
			Result   string
			Repeated bool
		}
		text, err := os.ReadFile(l.Path(fmt.Sprint("response-", i)))
		l.must(err)
		l.must(json.Unmarshal(text, &response))

		// The result of the application log is the operation's position.
		if at := positions[fmt.Sprint("pay ", i)]; len(at) != 1 || at[0] != response.Result {
			l.t.Errorf("write %d was executed at the positions %v, and got %s", i, at, text)
		}
		if response.Repeated {
			repeats++
		}
	}

	if n := balancer.refused.Load(); n > 0 {
		l.t.Errorf("%d calls got 401, which only curl's --retry-all-errors repeats", n)
	}
	if repeats == 0 {
		l.t.Error("no write was repeated")
	}
	l.t.Logf("%d writes in %d calls; %d answers were lost, and %d writes were answered as repeats",
		keyedWrites, balancer.calls.Load(), balancer.lost.Load(), repeats)
}

// forgetful is a balancer that passes each call to the next server, and loses some of the answers.
type forgetful struct {
	servers                        []string
	calls, answered, lost, refused atomic.Int64
}

// direct makes calls without an HTTP proxy.
var direct = &http.Transport{MaxIdleConnsPerHost: curls}

func (b *forgetful) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	call := b.calls.Add(1)
	out := r.Clone(r.Context())
	out.RequestURI = ""
	out.URL.Scheme = "http"
	out.Host = b.servers[int(call)%len(b.servers)]
	out.URL.Host = out.Host

	response, err := direct.RoundTrip(out)
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)

	if response.StatusCode == http.StatusUnauthorized {
		b.refused.Add(1)
	}

	switch fate := rand.New(rand.NewPCG(uint64(call), 0)).IntN(100); {
	case fate < 3:
		b.lost.Add(1)
		panic(http.ErrAbortHandler) // This closes the connection without an answer.
	case fate < 5 || err != nil:
		b.lost.Add(1)
		w.WriteHeader(http.StatusBadGateway)
	default:
		w.WriteHeader(response.StatusCode)
		_, _ = w.Write(body)
		if response.StatusCode == http.StatusOK {
			b.answered.Add(1)
		}
	}
}
