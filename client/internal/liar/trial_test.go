//go:build !quick

package liar_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/liar"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
)

var seeds = flag.String("seeds", "0", "the seeds to run, such as 7 or 0-99")

// eachSeed runs a subtest for each of the selected seeds.
func eachSeed(t *testing.T, run func(t *testing.T, seed uint64)) {
	from, to, isRange := strings.Cut(*seeds, "-")
	if !isRange {
		to = from
	}
	first, err1 := strconv.ParseUint(from, 10, 64)
	last, err2 := strconv.ParseUint(to, 10, 64)
	if err1 != nil || err2 != nil || last < first {
		t.Fatalf("-seeds must be a number or a range such as 0-99, got %q", *seeds)
	}

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			returned := false // A panic has not yet marked the test as failed.
			t.Cleanup(func() {
				if t.Failed() || (!returned && !t.Skipped()) {
					t.Logf("to repeat this, run: make liar CLIENT=%s RANGE=%d", clientName.FindString(t.Name()), seed)
				}
			})
			run(t, seed)
			returned = true
		})
	}
}

// clientName finds, in the name of a test, the value of CLIENT that selects it.
var clientName = regexp.MustCompile(`Go|Python|TypeScript|Verifiers`)

// applicationOf returns the application for a seed. Any four seeds in a row have both. Within the first 52, each tactic
// meets both, and the next 52 have the other one for each plan.
func applicationOf(seed uint64) string { return []string{"register", "kv"}[(seed/2+seed/52)%2] }

// A program is a running instance of one of the clients. Its methods return an error if a call fails, or if its result
// is not true.
type program interface {
	// use makes a write, and looks at it. The random numbers choose among the client's ways of doing both.
	use(ctx context.Context, caller int, random *rand.Rand) error
	read(ctx context.Context) error
	// feeds names what the program can follow: "log", "topic" or "mirror".
	feeds() []string
	// follow passes the items of a feed to see, until either of them fails or ctx ends.
	follow(ctx context.Context, feed string, see func(item) error) error
	// store returns the client's calls for kv.
	store() store
	close()
}

const (
	callers   = 3  // callers is the number of concurrent callers in the veteran.
	burstSize = 48 // burstSize is the number of reads that begin at the same moment.
)

// A trial takes two programs through rounds of calls, beside a liar. The veteran runs throughout, and follows the
// feeds. The visitor is restarted in each round, and must find its way back to its client id.
type trial struct {
	*cluster
	seed      uint64
	liarIndex int
	patience  time.Duration // patience is how long a call may take. It only turns a hang into a failure.
	usesEach  int           // usesEach is the number of writes by each caller in a round.
	allowance int           // allowance is how many bytes of padding and junk the liar may send in each round.
	launch    func(file *config.Config, id string) program

	books     *books          // books is nil unless the application is kv.
	ctx       context.Context // ctx ends at the first failure.
	cancel    func()
	round     atomic.Value
	sealed    atomic.Bool
	writes    atomic.Int64
	veteran   program
	followers map[string]*follower
}

// newTrial starts a cluster. The caller must set the fields that depend on the client.
func newTrial(t *testing.T, seed uint64, app string, distance time.Duration, settings ...setting) *trial {
	x := &trial{seed: seed, followers: map[string]*follower{}}
	x.liarIndex = x.random("liar").IntN(leaver)
	o := liar.Options{Seed: seed, Index: x.liarIndex, Distance: distance, Entries: app == "program"}
	if app == "kv" {
		o.Rivals = rivals
		x.books = &books{highest: map[string]int64{}}
	}
	t.Logf("replica %d of %s lies: %v", o.Index, app, liar.PlanOf(seed))

	x.cluster = startCluster(t, o, app, settings...)
	x.ctx, x.cancel = context.WithCancel(t.Context())
	x.round.Store("before the first round")
	return x
}

// random returns the seed's random numbers for one purpose.
func (x *trial) random(purpose ...any) *rand.Rand {
	var seed [32]byte
	for i, b := range fmt.Append(nil, x.seed, purpose) {
		seed[i%len(seed)] ^= b
	}
	return rand.New(rand.NewChaCha8(seed))
}

func (x *trial) newOp() string { return fmt.Sprint("write ", x.writes.Add(1)) }

// fail ends the trial with an error, unless it has ended already.
func (x *trial) fail(what string, err error) {
	if err != nil && x.ctx.Err() == nil {
		x.cancel()
		x.t.Errorf("%s, %s: %.2000v", x.round.Load(), what, err)
	}
}

// step makes some calls, which must return the truth, and must not hang.
func (x *trial) step(what string, calls func(context.Context) error) {
	if x.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(x.ctx, x.patience)
		defer cancel()
		x.fail(what, calls(ctx))
	}
}

// startProgram launches a program for the cluster's application.
func (x *trial) startProgram(file *config.Config, id string) program {
	p := x.launch(file, id)
	if x.books != nil {
		return &storeProgram{program: p, x: x}
	}
	return p
}

// run plays all rounds. For the register, it then calls last with the veteran, while the liar is still at work.
func (x *trial) run(last func(program)) {
	founding := x.config
	x.liar.Allow(x.allowance)
	x.veteran = x.startProgram(founding, user+"/veteran")

	var following sync.WaitGroup
	defer x.veteran.close()
	defer following.Wait()
	defer x.cancel()
	for _, feed := range x.veteran.feeds() {
		f := x.newFollower()
		x.followers[feed] = f
		following.Go(func() { x.fail("the veteran's "+feed, x.veteran.follow(x.ctx, feed, f.check)) })
	}

	x.play("in the first round", founding, x.burst)
	x.play("after a restart", founding, x.burst)
	x.play("during the change of members", founding, x.replaceLeaver)
	x.play("after the change of members", founding, x.burst)
	if x.ctx.Err() != nil {
		return
	}

	// No proof leads across a seal, and the founding members have no quorum without the liar, so a visitor now needs a
	// newer file. It gets one from just before the seal, and then the current one.
	before := x.config
	x.round.Store("during the seal")
	x.sealed.Store(true)
	x.seal()
	x.play("while the sealed cluster starts", before, x.startAll)
	x.play("after the seal", x.config, x.burst)

	x.round.Store("at the end")
	if x.ctx.Err() != nil {
		return
	}
	if x.books == nil {
		last(x.veteran)
	}
	x.conclude()
}

func (x *trial) newFollower() *follower {
	return &follower{truth: x.truth, sealed: &x.sealed, least: x.truth.floor()}
}

// play runs one round, in which the visitor starts with the given file, and something else happens at the same time.
func (x *trial) play(round string, file *config.Config, meanwhile func()) {
	if x.ctx.Err() != nil {
		return
	}
	x.round.Store(round)
	x.liar.Allow(x.allowance)

	var calling sync.WaitGroup
	defer calling.Wait()
	calling.Go(func() { x.visit(file, x.random(round)) })
	for caller := range callers {
		calling.Go(func() { x.use("the veteran", x.veteran, caller, x.random(round, caller)) })
	}
	meanwhile()
	calling.Wait()

	for feed, f := range x.followers {
		x.step("the veteran's "+feed, func(ctx context.Context) error { return x.awaitEnd(ctx, f) })
	}
}

func (x *trial) use(who string, p program, caller int, random *rand.Rand) {
	for range x.usesEach {
		x.step(who, func(ctx context.Context) error { return p.use(ctx, caller, random) })
	}
}

// visit runs a visitor. It reads first, so that it has found the nearest replica by the time that it writes.
func (x *trial) visit(file *config.Config, random *rand.Rand) {
	p := x.startProgram(file, user+"/visitor")
	defer p.close()

	for range 4 {
		x.step("the visitor's read", p.read)
	}
	x.use("the visitor", p, 0, random)
	if x.books != nil {
		return
	}

	x.step("the visitor's first copy", func(ctx context.Context) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()

		f, synced := x.newFollower(), false
		var wrong error
		err := p.follow(ctx, "mirror", func(next item) error {
			if wrong = f.check(next); next.Type == "synced" {
				synced = true
				stop()
			}
			return wrong
		})
		if synced {
			return wrong
		}
		return err
	})
}

// burst has many reads wait for their answers at once, since each may keep something of the liar's.
func (x *trial) burst() {
	var reading sync.WaitGroup
	for range burstSize {
		reading.Go(func() { x.step("a burst of reads", x.veteran.read) })
	}
	reading.Wait()
}

// awaitEnd waits until a follower has seen all writes.
func (x *trial) awaitEnd(ctx context.Context, f *follower) error {
	for want := int64(len(x.truth.facts())); f.seen.Load() < want; time.Sleep(20 * time.Millisecond) {
		if ctx.Err() != nil {
			return fmt.Errorf("it is stuck after %d of %d writes", f.seen.Load(), want)
		}
	}
	return nil
}

// conclude checks the results against the final history, and that the trial had a liar at all.
func (x *trial) conclude() {
	if x.books != nil {
		x.callDirectly(user+"/auditor", x.userKey, func(ctx context.Context, honest *pbftclient.Client) {
			history, err := readHistory(ctx, honest)
			x.check(err)
			x.fail("the history", x.books.audit(history))
		})
	} else if got, want := len(x.truth.facts()), int(x.writes.Load()); got != want {
		x.fail("the history", falsehood("%d writes have been executed %d times", want, got))
	}

	told := x.liar.Told()
	x.t.Logf("%d writes, and these lies: %v", x.writes.Load(), told)
	if len(told) == 0 {
		x.t.Error("the liar has told no lie")
	}
}
