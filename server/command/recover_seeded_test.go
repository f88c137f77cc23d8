//go:build !quick

package command

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A seed chooses the scenario. The goroutines' order still varies from run to run, so a failure prints all reports.
func TestOperatorsWhoFollowTheAdviceRecover(t *testing.T) {
	longtest.Slow(t)
	for seed := range longtest.Pick(16, 320) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				d := newDrill(t, seed)
				d.stopUnderLoad()
				d.damage()
				d.recover()
				d.check()
			})
		})
	}
}

// A ticker answers every operation with "OK". After the operation "tick", it keeps a timer firing.
type ticker struct{}

func newTicker() statemachine.StateMachine { return ticker{} }

func (ticker) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	ticks := len(b.Timers) > 0
	for _, op := range b.Ops {
		ticks = ticks || string(op.Data) == "tick"
		r.Add([]byte("OK"))
	}
	if ticks {
		_ = statemachine.SetTimer(st, []byte("tick"), b.TimeUS+20_000) // The state has no limit.
	}
}

// A drill is one outage of four organisations, and their recovery from it.
type drill struct {
	*joint
	random   *rand.Rand
	graceful int   // graceful is the number of replicas that are stopped before the others lose power.
	lost     []int // lost lists the hosts that lose their disks.
	liar     int   // liar is -1 if all members are honest. It votes once, and never does anything else.
	honest   []int
	answered []string

	votes   map[int]string // votes names the files that the operators pass to finish.
	reports map[int]string // reports holds what each host's successful finish has printed.
	revotes int
	last    map[int]string // last holds the command with which each host has voted, without --epoch.
	borrows int
	// rollback holds the flag with which everybody votes for the same rollback, if they have agreed on one.
	rollback string
}

func newDrill(t *testing.T, seed int) *drill {
	options := replicatest.Options{Keys: true, Settings: map[string]string{"ckpt_interval": "8"}}
	d := &drill{
		joint:    &joint{Cluster: replicatest.StartApp(t, newTicker, options), t: t, dir: t.TempDir()},
		random:   rand.New(rand.NewPCG(uint64(seed), 0)),
		graceful: 4,
		liar:     -1,
		votes:    map[int]string{},
		reports:  map[int]string{},
		last:     map[int]string{},
	}

	// Any eight consecutive seeds have every combination of the three kinds of trouble.
	hosts := d.random.Perm(4)
	if seed&1 != 0 {
		d.graceful = d.random.IntN(2)
	}
	if seed&2 != 0 {
		d.liar = hosts[0]
		hosts = hosts[1:]
	}
	if seed&4 != 0 {
		d.lost = hosts[:1+d.random.IntN(len(hosts)-1)]
	}
	d.honest = hosts
	t.Logf("%d graceful stops, lost disks %v, liar %d", d.graceful, d.lost, d.liar)

	for i := range 4 {
		d.ok(os.Mkdir(d.path(i, ""), 0o700), cli.CopyFile(d.Keys[i], d.path(i, founderKey)))
		writeText(t, d.path(i, defaultConfig), string(must(d.Config.YAML())))
	}
	return d
}

func (d *drill) pause(most time.Duration) { time.Sleep(time.Duration(d.random.Int64N(int64(most)))) }

// stopUnderLoad ends the cluster while clients write or timers fire, and notes which writes were answered.
func (d *drill) stopUnderLoad() {
	d.submit("alice", "first", "OK")
	testport.Spread(d.t, d.Config.Nodes, 5*time.Millisecond)
	writers := d.random.IntN(4)
	if writers == 0 || d.random.IntN(2) == 0 {
		d.submit("alice", "tick", "OK")
	}

	var answered sync.Map
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(d.t.Context())
	defer wg.Wait()
	defer cancel()
	for w := range writers {
		client := d.Client(fmt.Sprint("alice/", w))
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				op := fmt.Sprintf("write-%d-%d.", w, n)
				if _, err := client.Submit(ctx, []byte(op)); err == nil {
					answered.Store(op, true)
				}
				time.Sleep(time.Duration(w+1) * time.Millisecond)
			}
		})
	}

	time.Sleep(150 * time.Millisecond)
	order := d.random.Perm(4)
	together := d.graceful == 4 && d.random.IntN(3) == 0
	if together {
		d.pause(100 * time.Millisecond)
		d.Stop()
	}
	for _, i := range order[:d.graceful] {
		d.pause(100 * time.Millisecond)
		d.StopReplica(i)
	}
	d.pause(100 * time.Millisecond)

	// The fake clock stands still while the disks are copied.
	synctest.Wait()
	image := filepath.Join(d.dir, "image")
	d.ok(storage.Copy(d.Config.DataDir, image))
	for op := range answered.Range {
		d.answered = append(d.answered, op.(string))
	}

	cancel()
	d.Stop()
	d.ok(os.RemoveAll(d.Config.DataDir), os.Rename(image, d.Config.DataDir))
	for _, i := range order[d.graceful:] {
		last := d.recentBatch(i)
		d.editLog(i, func(r *consensus.Record) bool { return r.Kind != consensus.RecCommitted || r.N <= last })
	}
}

// recentBatch returns one of the last batches in a log. None is before a checkpoint, which syncs all earlier commits.
func (d *drill) recentBatch(i int) uint64 {
	var checkpoint, last uint64
	d.editLog(i, func(r *consensus.Record) bool {
		switch r.Kind {
		case consensus.RecCheckpoint, consensus.RecStable:
			checkpoint = max(checkpoint, r.N)
		case consensus.RecAccept:
			last = max(last, r.N)
		}
		return true
	})
	return max(checkpoint, last-min(last, d.random.Uint64N(4)))
}

// damage removes the lost disks, and lets the liar claim too much or too little.
func (d *drill) damage() {
	for _, i := range d.lost {
		d.ok(os.RemoveAll(d.DataDir(i)))
	}
	if d.liar < 0 {
		return
	}

	lie := d.random.IntN(6)
	d.t.Log("the lie is number", lie)
	if lie < 4 {
		d.invent(d.liar, invention{unsigned: lie&1 != 0, committed: lie&2 != 0})
		return
	}

	last := d.recentBatch(d.liar)
	d.editLog(d.liar, func(r *consensus.Record) bool { return r.N <= last || r.Kind == consensus.RecNewView })
}

// run runs "pbftd recover" on a host.
func (d *drill) run(i int, args ...string) (stdout, report string, ok bool) {
	time.Sleep(time.Second) // Each host would propose another time for a rollback.
	b := newTestbed(0, untilEnd)
	b.apps = apps.Table{{Name: "app", New: newTicker}}
	code := b.main(slices.Concat([]string{"recover"}, args, []string{"-c", d.path(i, defaultConfig)}))
	d.t.Logf("host %d: %s\n%s", i, strings.ReplaceAll(strings.Join(args, " "), d.dir, ""), b.stderr.String())
	return b.stdout.String(), b.stderr.String(), code == exitOK
}

// cast runs a command that votes, and sends its output to everybody.
func (d *drill) cast(i int, command, epoch string) bool {
	vote, _, ok := d.run(i, append(strings.Fields(command+d.rollback), "--epoch", epoch)...)
	d.last[i] = command
	d.votes[i] = d.path(i, "vote")
	writeText(d.t, d.votes[i], vote)
	return ok
}

// castForCopy votes for the first of the lenders' data that the command accepts.
func (d *drill) castForCopy(i int, epoch string, lenders ...int) {
	d.borrows++
	for _, lender := range append(lenders, d.survivors()...) {
		if d.cast(i, "seal "+d.DataDir(lender), epoch) {
			return
		}
	}
}

func (d *drill) survivors() []int {
	return slices.DeleteFunc(slices.Clone(d.honest), func(i int) bool { return slices.Contains(d.lost, i) })
}

// recover votes as the manual says, and then does whatever finish recommends first.
func (d *drill) recover() {
	lenders := d.survivors()
	if len(d.lost) > 1 {
		d.rollback = newRollbackPlan(present(), nil).flags()
	}
	for _, i := range lenders {
		d.cast(i, "seal", "0")
	}
	if d.liar >= 0 {
		d.cast(d.liar, "seal --accept-loss", "0")
		lenders = append(lenders, d.liar)
	}
	for _, i := range d.lost {
		d.castForCopy(i, "0", lenders[d.random.IntN(len(lenders))])
	}

	for range 5 {
		var advice string
		for _, i := range d.honest {
			advice = cmp.Or(advice, d.tryFinish(i))
		}
		if advice == "" {
			return
		}
		d.obey(advice)
	}
	d.t.Fatal("the advice leads nowhere")
}

// tryFinish finishes on a host that has not done so yet, or returns the refusal.
func (d *drill) tryFinish(i int) (refusal string) {
	if d.reports[i] != "" {
		return ""
	}

	args := append([]string{"finish"}, slices.Sorted(maps.Values(d.votes))...)
	_, report, ok := d.run(i, args...)
	if !ok && strings.Contains(report, "add --fetch:\n") {
		_, report, ok = d.run(i, append(args, "--fetch")...)
	}

	// Once others have finished, only the last resort is left.
	if m := lastResortAdvice.FindStringSubmatch(report); m != nil && len(d.reports) > 0 && d.mayLose() {
		_, report, ok = d.run(i, append(args, strings.Fields(m[1])...)...)
	}
	if !ok {
		return report
	}
	d.reports[i] = report
	return ""
}

var (
	lastResortAdvice = regexp.MustCompile(`(?:answered|run):\n.* recover finish (.*--accept-loss)`)
	epochAdvice      = regexp.MustCompile(`--epoch (\d+).* >NAME.vote`)
	rollbackAdvice   = regexp.MustCompile(` --rollback \S+`)
	lenderAdvice     = regexp.MustCompile(`the data of replica (\d) is the furthest`)
)

func (d *drill) obey(advice string) {
	// The liar does not do its part, so its vote is left out.
	if _, votes := d.votes[d.liar]; votes {
		delete(d.votes, d.liar)
		return
	}

	d.revotes++
	epoch := epochAdvice.FindStringSubmatch(advice)
	lender := lenderAdvice.FindStringSubmatch(advice)
	restarts := strings.Contains(advice, "start the replicas") && len(d.reports) == 0
	if epoch == nil {
		d.t.Fatal("the advice has no command")
	}
	d.rollback = rollbackAdvice.FindString(advice)
	if restarts && len(d.lost) == 0 {
		d.rollback = rollbackAdvice.FindString(epoch[0])
	}
	if restarts {
		for _, i := range d.survivors() {
			d.Restart(i)
		}
		d.submit("alice/restarted", "caught up", "OK")
		time.Sleep(200 * time.Millisecond)
		d.Stop()
	}

	clear(d.reports)
	for _, i := range d.honest {
		switch {
		case restarts && !slices.Contains(d.lost, i):
			d.cast(i, "seal", epoch[1])
		case lender != nil:
			d.castForCopy(i, epoch[1], int(lender[1][0]-'0'))
		default:
			d.cast(i, d.last[i], epoch[1])
		}
	}
}

// mayLose reports whether the faults are beyond repair. Any two honest survivors include one that has each answered
// batch, but it takes three to prevail against a liar.
func (d *drill) mayLose() bool { return len(d.lost) == 3 || (d.liar >= 0 && len(d.lost) > 0) }

func (d *drill) check() {
	t := d.t
	t.Logf("outcome: %d answers, %d further rounds, %d copies", len(d.answered), d.revotes, d.borrows)
	if d.liar < 0 && len(d.lost) == 0 {
		if d.borrows > 0 || d.rollback != "" || d.revotes > 1 || (d.graceful == 4 && d.revotes > 0) {
			t.Errorf("an honest seal of intact disks took %d further rounds and %d copies", d.revotes, d.borrows)
		}
	}

	for _, i := range d.honest {
		if !exists(d.DataDir(i)) {
			continue // It will fetch the state.
		}
		history := runs(t, exitOK, "", "dump", d.DataDir(i))
		if strings.Contains(history, forgedOp) {
			t.Errorf("host %d has executed a request that no client has signed", i)
		}

		warned := regexp.MustCompile(`warning: .*(the state lacks|would be lost)`).MatchString(d.reports[i])
		for _, op := range d.answered {
			if !strings.Contains(history, op) && (!warned || !d.mayLose()) {
				t.Errorf("host %d has lost the answered request %s (warned: %t)", i, op, warned)
			}
		}
	}

	for _, i := range d.honest {
		next, err := config.Load(d.path(i, defaultConfig))
		d.ok(err)
		d.Config = next
		d.Restart(i)
	}
	d.submit("alice/later", "last", "OK")
}
