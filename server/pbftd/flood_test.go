//go:build !quick

package pbftd_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// spinner is an application that declares no costs. An operation is a duration, for which it keeps the processor busy.
// On a fake clock, it has to sleep instead.
type spinner struct{ sleeps bool }

func (s spinner) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		s.Read(op.Data, st, nil)
		r.Add(nil)
	}
}

func (s spinner) Read(op []byte, _ statemachine.View, b []byte) ([]byte, bool) {
	d, _ := time.ParseDuration(string(op))
	for began, left := time.Now(), d; left > 0; {
		if s.sleeps {
			time.Sleep(left)
		}
		left = d - time.Since(began)
	}
	return b, true
}

// A flood describes what one key keeps in flight.
type flood struct {
	name       string
	op         string
	ids, each  int
	reads      bool
	cheapFirst bool
	lightOp    string // lightOp is what the light client sends, if not "0".
	lightReads bool   // lightReads makes the light client read instead of write.

	maxDelay time.Duration // maxDelay bounds the light client's mean delay, if not 60 ms.
}

var floods = []flood{
	{name: "reads", op: "9ms", ids: 1, each: 500, reads: true},
	{name: "ordered", op: "1ms", ids: 1, each: 480},
	// The primary does not notice a reader that asks only the backups, so each read may wait for a whole group.
	{
		name: "ordered-beside-a-reader", op: "1ms", ids: 1, each: 480, lightReads: true,
		maxDelay: request.MaxGroup * time.Millisecond,
	},
	{name: "many-ids", op: "9ms", ids: 15, each: 16},
	{name: "cheap-first", op: "1ms", ids: 8, each: 512, cheapFirst: true},
}

func TestALightClientWaitsBrieflyBesideAFlood(t *testing.T) {
	longtest.Slow(t)
	for _, f := range floods {
		t.Run(f.name, func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				c := replicatest.StartApp(t, func() statemachine.StateMachine { return spinner{sleeps: true} },
					replicatest.Options{Keys: true})
				testport.Spread(t, c.Config.Nodes, 5*time.Millisecond)
				f.judge(t, c.Client("light"), c.Client("heavy"), func() {
					must(c.AdminClient().Grant(t.Context(), pbftclient.Grant{Name: "heavy"}))
				})
			})
		})
	}
}

func TestAReaderThatAsksThePrimaryWaitsBrieflyBesideAFlood(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartApp(t, func() statemachine.StateMachine { return spinner{sleeps: true} },
			replicatest.Options{Keys: true})
		testport.Spread(t, c.Config.Nodes, 5*time.Millisecond)
		c.StopReplica(3) // Every quorum now includes the primary.

		f := flood{op: "1ms", ids: 1, each: 480, lightReads: true}
		f.judge(t, c.Client("light"), c.Client("heavy"), func() {
			must(c.AdminClient().Grant(t.Context(), pbftclient.Grant{Name: "heavy"}))
		})
	})
}

func TestABusyNameKeepsItsRateBesideALightOne(t *testing.T) {
	longtest.Slow(t)
	for _, cost := range []string{"100us", "270us"} {
		testport.Simulate(t, func(t *testing.T) {
			c := startSleepers(t, map[string]string{"max_batch": "256"})
			testport.Spread(t, c.Config.Nodes, time.Millisecond)
			busy, light := c.Client("busy"), c.Client("light")
			must(light.Submit(t.Context(), []byte(cost)))

			ctx, stop := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			defer wg.Wait()
			defer stop()
			var done atomic.Int64
			for range 1000 {
				wg.Go(func() {
					for ctx.Err() == nil {
						if _, err := busy.Submit(ctx, []byte(cost)); err == nil {
							done.Add(1)
						}
					}
				})
			}

			time.Sleep(time.Second / 2)
			done.Store(0)
			time.Sleep(time.Second)
			alone := float64(done.Swap(0))

			const calls, pause = 20, 50 * time.Millisecond
			began := time.Now()
			for range calls {
				must(light.Submit(ctx, []byte(cost)))
				time.Sleep(pause)
			}
			kept := float64(done.Load()) / time.Since(began).Seconds() / alone
			wait := time.Since(began)/calls - pause

			t.Logf("at %s, the busy name kept %.2f of %.0f/s, and the light one waited %v", cost, kept, alone, wait)
			if kept < 0.8 || wait > 100*time.Millisecond {
				t.Error("want at least 0.8, and at most 100ms")
			}
		})
	}
}

func TestANameThatTurnsExpensiveIsRevokedPromptly(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartApp(t, func() statemachine.StateMachine { return spinner{sleeps: true} },
			replicatest.Options{Keys: true})
		testport.Spread(t, c.Config.Nodes, 10*time.Millisecond)
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		flood{op: "1ms", ids: 8, each: 512, cheapFirst: true}.send(ctx, c.Client("heavy"), &wg)
		time.Sleep(1200 * time.Millisecond)
		began := time.Now()
		must(c.AdminClient().Grant(ctx, pbftclient.Grant{Name: "heavy"}))
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the revocation took %s, want at most 2s", took)
		}
	})
}

// The primary cannot know what a request will cost, so it is not to blame for one that outlasts every deadline.
func TestALongOperationCausesNoViewChange(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartApp(t, func() statemachine.StateMachine { return spinner{sleeps: true} },
			replicatest.Options{Keys: true})
		testport.Spread(t, c.Config.Nodes, 10*time.Millisecond)
		light, heavy := c.Client("light"), c.Client("heavy")

		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()

		for i := range 150 {
			if i == 100 {
				wg.Go(func() { _, _ = heavy.Submit(ctx, []byte("12s")) })
			}
			if view := must(light.Submit(t.Context(), []byte("0"))).View; view > 0 {
				t.Fatalf("request %d was answered in view %d", i, view)
			}
		}
	})
}

// BenchmarkBesideAFlood runs four replicas with keys as processes. It fails unless a client with one request at a time
// stays within the flood's maxDelay, a revocation takes at most 2 s, and the primary stays. Use -benchtime 1x.
func BenchmarkBesideAFlood(b *testing.B) {
	for _, f := range append(floods, flood{name: "proposals"}) {
		b.Run(f.name, f.measure)
	}
}

// BenchmarkBesideAnEtcdFlood is like BenchmarkBesideAFlood, with the most expensive operations on 100,000 keys of the
// etcd application. The replicas share one process.
func BenchmarkBesideAnEtcdFlood(b *testing.B) {
	txn := func(list ...op.Request) string {
		o := op.Op{Kind: op.KindRequest, Extended: true, Request: op.Request{Kind: op.Txn, Success: list}}
		return string(o.Encode())
	}
	all, puts := op.Span{Key: []byte("k"), End: []byte("l")}, make([]op.Request, 100_000)
	for i := range puts {
		puts[i] = op.Request{Kind: op.Put, Span: op.Span{Key: fmt.Append(nil, "k", i)}}
	}
	ranges := txn(slices.Repeat([]op.Request{{Kind: op.Range, Span: all, Revision: 2, CountOnly: true}}, 65_000)...)
	for _, f := range []flood{
		{name: "deletions", op: txn(slices.Repeat([]op.Request{{Kind: op.Delete, Span: all}}, 128)...), each: 200},
		{name: "puts", op: txn(puts[:65_000]...), each: 8},
		{name: "counts", op: ranges, each: 8, reads: true},
	} {
		b.Run(f.name, func(b *testing.B) {
			c := replicatest.StartApp(b, etcd.New, replicatest.Options{Keys: true})
			light := c.Client("light")
			for some := range slices.Chunk(puts, 10_000) {
				must(light.Submit(b.Context(), []byte(txn(some...))))
			}
			f.ids, f.lightOp = 1, txn(puts[0])
			f.judge(b, light, c.Client("heavy"), func() {
				must(c.AdminClient().Grant(b.Context(), pbftclient.Grant{Name: "heavy"}))
			})
		})
	}
}

func (f flood) measure(b *testing.B) {
	startSpinners(b)
	if f.op == "" {
		admins := []string{
			runClient(b, "key", "admin.pem"), runClient(b, "key", "second.pem"), runClient(b, "key", "third.pem"),
		}
		runClient(b, "member", "set", "admins="+strings.Join(admins, ","), "admin_quorum=2", "--write")
		runClient(b, "status", "--wait")
	}
	f.judge(b, connect(b, "light.pem"), connect(b, "heavy.pem"), func() {
		if proposal := runClient(b, "revoke", "heavy"); f.op == "" {
			runClient(b, "--key", "second.pem", "approve", proposal)
		}
	})
}

func (f flood) judge(t testing.TB, light, heavy *pbftclient.Client, revoke func()) {
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	call, view := light.Submit, must(light.Submit(ctx, []byte("0"))).View
	if f.lightReads {
		call = light.Read
	}
	meanWait := func(d time.Duration) time.Duration {
		count, began := 0, time.Now()
		for ; time.Since(began) < d; count++ {
			must(call(ctx, []byte(cmp.Or(f.lightOp, "0"))))
		}
		return time.Since(began) / time.Duration(count)
	}
	alone := meanWait(time.Second)
	if f.op == "" {
		propose(ctx, t, &wg)
	} else {
		f.send(ctx, heavy, &wg)
	}
	delay := meanWait(6*time.Second) - alone
	began := time.Now()
	revoke()
	took, changes := time.Since(began), must(light.Submit(ctx, []byte("0"))).View-view
	t.Logf("the light client waited %v plus %v, and the revocation took %v; %d view changes", alone, delay, took, changes)

	// Reads can be made to wait for the light client, but nothing overtakes a request that has been ordered.
	most := cmp.Or(f.maxDelay, 60*time.Millisecond)
	if f.reads {
		most = alone
	}
	if delay > most || took > 2*time.Second || changes > 0 {
		t.Errorf("want a delay of at most %v, at most 2s, and no view change", most)
	}
}

func (f flood) send(ctx context.Context, c *pbftclient.Client, wg *sync.WaitGroup) {
	began := time.Now()
	for id := range f.ids {
		s := must(c.Session(fmt.Sprint("heavy/", id)))
		call := s.Submit
		if f.reads {
			call = s.Read
		}
		for range f.each {
			wg.Go(func() {
				for ctx.Err() == nil {
					op := f.op
					if f.cheapFirst && time.Since(began) < time.Second {
						op = "0"
					}
					if _, err := call(ctx, []byte(op)); err != nil {
						time.Sleep(100 * time.Millisecond)
					}
				}
			})
		}
	}
}

// propose has one administrator send 1,000 copies per second of a proposal that lists 64 administrators.
func propose(ctx context.Context, b testing.TB, wg *sync.WaitGroup) {
	c, cluster := connect(b, "third.pem"), *pbftclient.FromConfig(must(config.Load("pbft.yaml"))).ClusterID
	key, _, _ := pbftclient.ReadKey("third.pem") // connect has checked the file.
	change := must(c.PlanChange(ctx, func(next *config.Config) error {
		for i := len(next.Admins); i < 64; i++ {
			next.Admins = append(next.Admins, crypto.FormatPublicKey(crypto.DevelopmentSigner(cluster, i).Public()))
		}
		return nil
	}))
	id, op := must(c.AdminID(ctx)), change.AppendOp(nil)
	stream := must(pbftv1.NewClientServiceClient(c.ReplicaConn(1)).Session(ctx))
	wg.Go(func() {
		out := &pbftv1.SessionRequest{Opens: []*pbftv1.Open{{Handle: 1, Client: id, Session: 1}}}
		for number := uint64(1); stream.Send(out) == nil; time.Sleep(40 * time.Millisecond) {
			g, sent := request.Group{Client: id, Session: 1}, &pbftv1.Group{Handle: 1, Alone: true}
			for ; len(g.Requests) < 40; number++ {
				g.Requests = append(g.Requests,
					request.Request{Number: number, Kind: request.KindConfig, Op: op, ClientTime: request.NoClientTime})
				sent.Requests = append(sent.Requests,
					&pbftv1.Request{Number: number, Kind: pbftv1.RequestKind_REQUEST_KIND_CONFIG, Op: op})
			}
			signature := request.SignGroup(crypto.NewSigner(key), cluster, g.AppendSigned(nil))
			sent.Signature = signature[:]
			out = &pbftv1.SessionRequest{Groups: []*pbftv1.Group{sent}}
		}
	})
	wg.Go(func() {
		var refusals []*pbftv1.Refusal
		executed := false
		in, err := stream.Recv()
		for ; err == nil; in, err = stream.Recv() {
			executed, refusals = executed || len(in.GetBlocks()) > 0, append(refusals, in.GetRefusals()...)
		}
		if !executed {
			b.Errorf("no proposal was executed: %v; %v", err, refusals[:min(len(refusals), 1)])
		}
	})
}

// startSpinners starts a cluster in a new working directory, and grants the names light and heavy.
func startSpinners(b *testing.B) {
	b.Chdir(b.TempDir())
	var hosts []string
	for range 4 {
		hosts = append(hosts, testport.Addr(testport.ReservePair(b, 100)))
	}
	must(program(b, "spinner", "init", "cluster", "--hosts", strings.Join(hosts, ",")).Output())
	b.Chdir("cluster")
	for i := range hosts {
		cmd := program(b, "spinner", "-i", fmt.Sprint(i))
		if err := cmd.Start(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = cmd.Wait() }) // The end of the benchmark's context kills it.
	}
	runClient(b, "status", "--wait")
	for _, name := range []string{"light", "heavy"} {
		runClient(b, "grant", name, runClient(b, "key", name+".pem"), "--ids", "100")
	}
}

func program(b *testing.B, role string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(b.Context(), must(os.Executable()), args...)
	cmd.Env = append(os.Environ(), asExample+"="+role)
	return cmd
}

func runClient(b *testing.B, args ...string) string {
	const awaitsApproval = 10
	cmd, problems := program(b, "pbft", args...), new(strings.Builder)
	cmd.Stderr = problems
	out, err := cmd.Output()
	if err != nil && cmd.ProcessState.ExitCode() != awaitsApproval {
		b.Fatalf("pbft %v: %v\n%s", args, err, problems)
	}
	return strings.TrimSpace(string(out))
}

func connect(b testing.TB, keyFile string) *pbftclient.Client {
	o := pbftclient.FromConfig(must(config.Load("pbft.yaml")))
	var err error
	if o.Key, o.ClientID, err = pbftclient.ReadKey(keyFile); err != nil {
		b.Fatal(err)
	}
	c := must(pbftclient.New(o))
	b.Cleanup(func() { c.Close() })
	return c
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
