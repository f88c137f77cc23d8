package sim

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The tests in speed_*_test.go enforce the bounds below, and the deadlines that flow-control.md states. They use the
// default settings of pbft.yaml, 25 ms between sites, and a network that loses nothing. The bounds hold for the tactics
// tried, and are not proofs. Any one replica can prevent the early commit, so "the throughput" is that of a healthy
// cluster without it, which the tests take to be 0.8 of the throughput with it.
//
//   - Values of 1 MB over 20 Mbit/s, with 4, 7 and 13 replicas, cause no accusation, and use 0.8 of the link.
//   - With four links of 50 Mbit/s and three of 5, they cause no accusation and use 0.7 of a slow link, unless clients
//     fill it with retries.
//   - Under those loads, a small request takes at most 2T plus the time to send two values.
//   - Over 20 Mbit/s, small writes beside four uploads of 200 KiB through another proxy of their name take at most
//     2.5 s, and cause no view change.
//   - A client that chooses its ids, numbers and sizes to mislead the backups causes no view change.
//   - Two clients that overload the cluster get equal bytes within 10 %.
//   - A faulty backup that does not rejoin causes no view change, and leaves 0.9 of the throughput. Nor does it cause
//     one with a client that fills the links, with refused groups to repeat, while the primary's disk stalls for
//     0.45 s, or while another backup is cut off.
//   - A primary whose disk or application hangs causes one pause, of 1.4 s within a site, and of 3.2 s with 50 ms
//     between sites.
//   - A primary that stalls, or neglects a backup, leaves 0.6 of the throughput over five minutes.
//   - A primary that holds small requests stays within the limits in docs/performance.md.
//   - With primary_term, a primary that holds any request leaves 0.6 of the throughput over a round of terms, also on a
//     local network.
//
// Many tests of L9 add a faulty backup that accuses all the time, so that with four replicas a single mistaken backup
// would depose the primary. "-run SpeedSeeds -seeds 200" checks L9 and L10 for randomly drawn links, loads and liars.
//
// The simulator leaves out the buffers of the sockets and of the network, in which a vote cannot overtake anything. If
// other traffic leaves a backup much less than 3.3 Mbit/s of the primary's link, those buffers can delay its votes by a
// second or more. The primary then looks like one with a poor link, and may be replaced.

const millisecond = 1000

// steady is a client that sends its next request as soon as it has an answer.
func steady(mode Mode) ClientPlan {
	return ClientPlan{Mode: mode, Window: 1, Group: 1, Requests: 1 << 30, Pause: 500, OneReplica: mode != ModeStream}
}

// manual is a client that has a key, and sends only what a test makes it send.
var manual = ClientPlan{Mode: ModeStream, Window: 1, Group: 1, Pause: 100 * oneSecond}

// withOneID returns a client whose grant allows only one client id, so that execution skips the groups of any other.
func withOneID(c ClientPlan) ClientPlan {
	c.ids = 1
	return c
}

// withDefaults returns a fault-free world of n replicas with the given one-way delay.
func withDefaults(n int, delay int64, edit func(*Plan)) *world {
	p := &Plan{Seed: 1, N: n, Clocks: make([]ClockPlan, n), Application: "log"}
	p.latestRules = true
	base := draw(1)
	p.MaxCachedResult, p.ReplyBytes, p.Result = base.MaxCachedResult, base.ReplyBytes, base.Result
	p.Interval, p.Window, p.Pipeline, p.Depth, p.AutoDepth = 128, 512, 32, 2, true
	p.Limits = message.Limits{MaxBatch: 8192, MaxBatchBytes: 1 << 20}
	p.WindowBytes, p.MaxPending, p.StatusBudget, p.ClientWindow, p.HistoryKB = 256<<20, 256<<10, 1<<20, 1024, 64<<10
	p.Timeout, p.MaxTimeout, p.SyncInterval, p.RetryFirst = 200, 6000, 50, 10
	p.Disk, p.Exec, p.MaxDrift, p.Retry = 1000, 200, 5*oneSecond, oneSecond
	p.Net = NetPlan{Delay: delay, Jitter: delay / 50, FIFO: true}
	edit(p)
	o := options()
	if *traceFlag {
		o.Trace = os.Stdout
	}
	return newWorld(p, &o)
}

// runUntil runs the world until the given time, and reports any invariant that was violated. No correct replica may
// become unready.
func (w *world) runUntil(t *testing.T, end int64) {
	t.Helper()
	w.runWithStallsUntil(t, end)
	if at := w.live.unreadyAt; at != 0 {
		t.Errorf("L22 at %s: a correct replica has become unready", us(at))
	}
}

// runWithStallsUntil is like runUntil, for a cluster that really executes nothing for five timeouts.
func (w *world) runWithStallsUntil(t *testing.T, end int64) {
	t.Helper()
	w.at(end, func() { w.done = true })
	w.live.phase = quiet + 1 // The tests judge progress themselves.
	w.live.bound = 1 << 60
	w.run()
	for _, v := range w.check.violations {
		t.Errorf("%.600s", v)
	}
}

// every calls f at regular intervals, beginning at the given time.
func (w *world) every(from, interval int64, f func()) {
	w.at(from, func() {
		f()
		w.every(w.now+interval, interval, f)
	})
}

// rate returns a function that reports how many answers per second the given clients got between two times.
func (w *world) rate(from, until int64, clients ...int) func() float64 {
	count := 0
	add := func(sign int) {
		for i, c := range w.clients {
			if len(clients) == 0 || slices.Contains(clients, i) {
				count += sign * c.answered
			}
		}
	}
	w.at(from, func() { add(-1) })
	w.at(until-1, func() { add(+1) })
	return func() float64 { return float64(count) * oneSecond / float64(until-from) }
}

// longestWait returns a pointer to the longest time for which a request of the client has been outstanding.
func (w *world) longestWait(client int, from int64) *int64 {
	var longest int64
	w.every(from, tick, func() {
		if list := w.clients[client].outstanding; len(list) > 0 {
			longest = max(longest, w.now-list[0].issuedAt)
		}
	})
	return &longest
}

// causes lists the reasons for which replicas have asked for view changes.
func (w *world) causes() string {
	var list []string
	for name, count := range w.cover {
		if cause, ok := strings.CutPrefix(name, "view change: "); ok {
			list = append(list, fmt.Sprint(cause, "=", count))
		}
	}
	slices.Sort(list)
	return "[" + strings.Join(list, " ") + "]"
}

// signed returns a group with one request, under an id of the client's name.
func (c *client) signed(id string, session, number uint64, size int) request.GroupView {
	op := append([]byte("op"), bytes.Repeat([]byte{'x'}, size)...)
	c.w.check.history.issued[requestKey{id, number}] = issuedRequest{string(op), session}
	g := request.Group{Client: id, Session: session, Requests: []request.Request{newRequest(number, op)}}
	return c.w.keys.signGroup(&g)
}
