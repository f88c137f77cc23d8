//go:build linux

package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// keepPrimary lets an outage of the primary last until the situation ends it.
const keepPrimary = "view_change_timeout: 60"

// shortCheckpoints also makes a restored cluster resume soon after the batch at which its backup ends.
const shortCheckpoints = keepPrimary + "\nckpt_interval: 16"

var situations = []situation{
	{name: "equal-operations", run: equalOperations, everyWay: true},
	{name: "timeout", run: timeout, settings: keepPrimary, everyWay: true},
	{name: "crashed-caller", run: crashedCaller, settings: keepPrimary},
	{name: "killed-primary", run: killedPrimary},
	{name: "changed-key", run: changedKey, needsKeys: true},

	// Only clusters with keys can prove what became of a closed number.
	{name: "closed-numbers", run: closedNumbers, needsKeys: true, slow: true},
	{name: "restored-cluster", run: restoredCluster, settings: shortCheckpoints, needsKeys: true, slow: true},
	{name: "restarted-cluster", run: restartedCluster, slow: true},
	{name: "killed-under-load", run: killedUnderLoad, slow: true},
	// Among this many jobs, some pick the same number even if they pick at random.
	{name: "crowd-times-out", run: crowdTimesOut, settings: keepPrimary, jobs: 20, slow: true},
}

// A situation is something that happens to the jobs. Afterwards, those that have no outcome yet must get one.
type situation struct {
	name      string
	run       func(*lab)
	settings  string // settings is added to pbft.yaml.
	jobs      int    // jobs is the least number of jobs at each entrance.
	needsKeys bool
	slow      bool // slow keeps the situation out of the gate.
	// everyWay has the gate include the entrances without idempotency keys, and the cluster without keys. The full test
	// always does.
	everyWay bool
}

func (s situation) hasEveryWay() bool { return s.everyWay || *full }

func equalOperations(l *lab) {
	l.each((*job).finish)

	// Those calls overlapped only by luck. These certainly do, because all requests exist before the first is sent.
	l.each(func(j *job) {
		j.done = false
		j.prepare()
	})
}

func timeout(l *lab) {
	primary := l.suspendPrimary()
	l.each((*job).timeOut)
	l.must(primary.Signal(syscall.SIGCONT))
}

// crowdTimesOut takes the entrances in turn, to limit the number of processes.
func crowdTimesOut(l *lab) {
	for _, jobs := range l.jobs {
		primary := l.suspendPrimary()
		together(jobs, (*job).timeOut)
		l.must(primary.Signal(syscall.SIGCONT))
		together(jobs, (*job).finish)
	}
}

// crashedCaller kills the first job of each entrance, the proxy and the mirrors, while the cluster holds the jobs'
// requests. The other jobs crash just before or just after their calls.
func crashedCaller(l *lab) {
	l.each((*job).prepare)
	primary := l.suspendPrimary()

	alive, crash := context.WithCancel(l.ctx)
	defer crash()
	var calls sync.WaitGroup
	for _, jobs := range l.jobs {
		calls.Go(func() { jobs[0].call(alive) })
	}
	l.awaitPending(len(l.jobs))

	l.stopCallers()
	crash()
	calls.Wait()

	l.must(primary.Signal(syscall.SIGCONT))
	l.startCallers()
	l.each(loseAnswer)
}

// loseAnswer makes a job crash. Every other job first sends its stored request, but cannot record the answer.
func loseAnswer(j *job) {
	if j.index%2 == 1 {
		j.call(j.lab.ctx)
	}
	j.instance = 0
}

// killedPrimary kills the primary while requests are waiting for it.
func killedPrimary(l *lab) {
	primary := l.suspendPrimary()
	l.avoided = noReplica

	var calls sync.WaitGroup
	calls.Go(func() { l.each((*job).finish) })
	l.awaitPending(len(l.jobs))

	primary.Kill()
	calls.Wait()
}

// killedUnderLoad kills a working primary, which leaves batches at any stage of the protocol.
func killedUnderLoad(l *lab) {
	const rounds = 3
	primary := l.Procs[l.status(0).Primary]
	half := int64(len(l.jobs) * len(l.jobs[0]) * rounds / 2)

	var writes atomic.Int64
	l.each(func(j *job) {
		for range rounds {
			j.done = false
			j.finish()
			if writes.Add(1) == half {
				primary.Kill()
			}
		}
	})
}

// changedKey replaces the clients' key, when some of the stored requests have been executed and others have not.
func changedKey(l *lab) {
	l.each((*job).prepare)
	l.each(loseAnswer)

	l.stopCallers()
	l.grantNewKey()
	l.startCallers()
}

// closedNumbers lets another program use a far higher number under each client id, before the jobs retry.
func closedNumbers(l *lab) {
	l.each((*job).prepare)
	l.each(loseAnswer)
	l.closeNumbers()
}

func (l *lab) closeNumbers() {
	clients := map[string]bool{}
	for _, j := range slices.Concat(l.jobs...) {
		var s submission
		if _, ok := j.entrance.caller.(automatic); !ok {
			clients[j.client()] = true
		} else if json.Unmarshal([]byte(j.stored), &s) == nil {
			clients[keyName+"/"+s.Client] = true
		}
	}

	// Automatic numbers may come from the clock.
	l.lastNumber.Store(uint64(time.Now().Add(time.Hour).UnixMicro()))
	number := fmt.Sprint(l.lastNumber.Load())
	for client := range clients {
		l.pbft("--key", keyFile, "submit", "--client", client, "--number", number, "--timeout=1m", "leap")
	}
}

// restoredCluster loses the cluster, and restores a much older backup. Some jobs' requests are in that backup. The
// others time out as the cluster is lost, and some of those are then executed in batches with lower numbers than
// their callers have already seen. Finally, all their request numbers are closed.
func restoredCluster(l *lab) {
	const early = 0
	l.each(func(j *job) {
		if j.index == early {
			j.prepare()
			j.call(l.ctx)
		}
	})
	l.pbft("backup", "--history", "state.pbft")

	filler := &job{lab: l, timeout: callTimeout}
	for range 100 {
		if a := postJSON(l.ctx, filler.proxy(), submission{Op: []byte("filler")}); a.Verdict != executed {
			l.t.Fatal(a.Message)
		}
	}

	// On a slow machine, the backups may replace the primary, and confirm writes that the restore then drops.
	l.suspendPrimary()
	l.each(func(j *job) {
		if j.index != early {
			j.timeOut()
			j.results = nil
		}
	})

	l.restore("state.pbft")
	l.each(func(j *job) {
		if !j.done {
			loseAnswer(j)
		}
	})
	l.closeNumbers()
}

func restartedCluster(l *lab) {
	l.each((*job).prepare)
	l.each(loseAnswer)

	l.killReplicas()
	l.startReplicas()
}
