//go:build linux

package main

import (
	"context"
	"fmt"
	"syscall"
	"time"
)

// fault describes one test case: a fault that is injected into a cluster under load.
type fault struct {
	name string
	what string
	long bool // long is set if the case runs only when it is named on the command line.

	settings []string // settings holds extra lines for pbft.yaml.
	loss     float64  // loss is the percentage of messages between replicas that are dropped.
	network  bool     // network gives each replica its own network namespace.
	noKeys   bool     // noKeys runs the cluster without keys, TLS or signatures.
	mounts   bool     // mounts gives mountedReplica its own file system.
	lie      string   // lie names the behaviour of the faulty replicas; see server/replica/lie_on.go.
	victim   string   // victim is the client id that a liar starves. If it is empty, that of the probe is.
	liars    []int    // liars lists the faulty replicas. With two of them, the cluster has seven replicas.
	banned   []int    // banned lists the liars whose links the others will cut.

	// programs lists the fixtures that the case needs besides the usual programs.
	programs []string
	// bare leaves out the mirror and the application, whose work would distort what the case measures.
	bare bool
	// rate is the load in requests per second. Zero selects the --rate flag.
	rate float64
	// load holds extra flags for pbft bench.
	load string
	// duration is the default for --duration. Zero selects usualDuration.
	duration time.Duration
	// durationFactor multiplies the duration of the load. Zero means 1.
	durationFactor int
	// runs is the number of times that the case runs, each time on a new cluster. Zero means 1.
	runs int
	// slowest limits the median, over all runs, of each run's slowest request. Zero means no limit.
	slowest time.Duration

	// steps are applied while the load runs. The index of their target is the primary's index plus place. If mounts is
	// set, place counts from mountedReplica instead.
	steps  []action
	place  int
	inTurn bool // inTurn applies the steps to every replica, one after the other.
	// ownLoad, if set, runs in place of the standard load and the steps. The case fails if it returns an error.
	ownLoad func(ctx context.Context, c *trial) error
	limit   time.Duration // limit extends the time limit of the case, for an ownLoad that needs longer.
}

// shortHistory lets replicas delete old batches.
var shortHistory = []string{fmt.Sprintf("history_keep: %d MiB", boundedKeep), "history_bytes: 64 MiB"}

const flood = "two of seven replicas relay 20,000 requests/s each from clients that do not exist"

var cutOff = []action{cut(true), rest(1), cut(false), catchUp}

// suspended returns the steps that suspend a replica for a while, resume it, and wait for it to catch up.
func suspended(share float64) []action {
	return []action{send(syscall.SIGSTOP), rest(share), send(syscall.SIGCONT), catchUp}
}

var faults = []fault{
	{name: "kill", what: "the primary is killed", steps: []action{kill}},
	{name: "stop", what: "the primary is suspended, and resumed later", steps: suspended(1)},
	{name: "cut-primary", what: "the primary is disconnected for a while", network: true, steps: cutOff},
	{name: "cut-backup", what: "a backup is disconnected for a while", network: true, steps: cutOff, place: 2},
	{
		name: "rolling", what: "each replica in turn is suspended and resumed",
		durationFactor: 2, inTurn: true, steps: suspended(0.8),
	},
	{name: "loss", what: "10 % of the messages between replicas are lost", loss: 10},
	{
		name: "loss-kill", what: "messages are lost and the primary is killed, in three clusters",
		loss: 10, runs: 3, steps: []action{kill},
	},
	// Signing and verifying 20,000 requests/s can saturate two cores, and the case would then measure only the backlog.
	{
		name: "terminate", what: "the primary shuts down under 2,000 requests/s, in five clusters",
		bare: true, rate: 2000, runs: 5, slowest: 300 * time.Millisecond, steps: []action{terminate},
	},
	{
		name: "terminate-keyless", what: "the primary shuts down under 20,000 requests/s, without keys", noKeys: true,
		bare: true, rate: 20_000, runs: 5, slowest: 300 * time.Millisecond, steps: []action{terminate},
	},

	liarsOfSeven("equivocate", "propose one batch to half of the replicas and another to the rest, and vote for both"),
	liarsOfSeven("silent", "send nothing to one other replica"),
	liarsOfSeven("votes", "vote for batches that nobody proposed, and claim to be far ahead"),
	liarsOfSeven("starve", "never propose the requests of one client"),
	liarsOfSeven("replies", "answer with wrong results"),
	// With keys, the invented requests lack a signature, so the others ban their senders. Only a cluster without keys
	// has to order them.
	{name: "lie-flood", what: flood, lie: "flood", liars: []int{0, 3}, banned: []int{0, 3}},
	{
		name: "lie-flood-keyless", what: flood + ", without keys", lie: "flood", liars: []int{0, 3}, noKeys: true,
		bare: true,
		// Without keys, a retry is executed at most once only while the cluster remembers its client.
		settings: []string{"max_clients: 500000"},
	},

	// A caller that gets a liar replaced rescues all the others, so each kind also has to meet the liar alone.
	holding.against("hold", allWriters...),
	holding.against("hold-go", goWriter),
	holding.against("hold-json", jsonWriter),
	holding.against("hold-keyless", keylessWriter),
	shy.against("shy", allWriters...),
	shy.against("shy-go", goWriter),
	shy.against("shy-json", jsonWriter),
	shy.against("shy-keyless", keylessWriter),
	blockedReads.against("block-reads", goWriter, goReader, jsonReader),
	blockedReads.against("block-reads-go", goReader),
	blockedReads.against("block-reads-json", jsonReader),
	floodingPrimary,
	frozen.against("frozen", allWriters...),
	deadLink.against("dead-link", allWriters...),
	forgotten.against("forgotten", allWriters...),

	// The following cases test what replicas keep, or lose, when they stop.
	{
		name: "kill-memory", what: "a backup without a disk is killed, and rejoins",
		settings: []string{"durability: memory"}, place: 1, steps: []action{kill, restartInMemory},
	},
	{
		name: "kill-disk", what: "the primary is killed, and restarts from its disk",
		durationFactor: 2, steps: []action{kill, rest(1), restart},
	},
	{
		name: "crash", long: true,
		what:  "some or all replicas are killed at random, and restart from their disks (--rounds, --seed)",
		limit: 4 * time.Hour, settings: []string{"ckpt_interval: 16"}, ownLoad: testCrashes,
	},
	{
		name: "rolling-disk", what: "each replica in turn shuts down and restarts; then members, keys and limits change",
		limit: rollingLimit, ownLoad: testRollingRestarts,
	},
	{
		name: "disk-full", what: "the primary's disk fills up, and space is freed later",
		mounts: true, durationFactor: 3, load: "--size 4096",
		steps: []action{fillDisk, endsWith("no space left on device"), rest(0.2), freeDisk, restart},
	},
	{
		name: "disk-io", what: "the primary's disk fails, and is mounted again later", mounts: true, durationFactor: 2,
		steps: []action{shutDownDisk, endsWith("input/output error"), rest(0.2), mountAgain, restart},
	},
	{
		name: "disk-lost", what: "a backup restarts without its directory", durationFactor: 2,
		place: 1, steps: []action{kill, removeData, restart},
	},
	{
		name: "disks-lost", what: "all replicas in turn restart without their directories, five times each",
		limit: lossLimit, ownLoad: testLosses,
	},
	{
		name: "disk-old", what: "a backup restarts with an old copy of its directory", durationFactor: 2,
		place: 1, steps: []action{kill, copyData, restart, rest(0.2), kill, removeData, restoreCopy, restart},
	},
	{
		name: "disk-damaged", what: "a byte of a backup's log is corrupted, so the backup sets its data aside and rejoins",
		durationFactor: 2, place: 1, steps: []action{kill, checkData, damageLog},
	},
	{
		name: "bounded", what: "ten million puts on the same keys (--requests): disk and memory stay bounded",
		long: true, bare: true, limit: boundedLimit, settings: shortHistory, ownLoad: testBounds,
	},
	steady,
	transfers,
	locks,
	backdatedLocks,
	{
		name: "refill", what: "a backup fetches 1 GiB of history under load: traffic, memory and slowdown stay small",
		long: true, bare: true, limit: refillLimit, settings: []string{"history_bytes: 64 MiB"}, ownLoad: testRefill,
	},
	{
		name: "turns", what: "puts on a million keys: every iteration of a replica's event loop stays short",
		long: true, bare: true, limit: loopLimit, settings: shortHistory, ownLoad: testLoopLatency,
	},

	liarOfFour("victim", "proposes to only one other replica, and joins each view change"),
	liarOfFour("unwatched", "never proposes one client's requests, and prevents the others from watching them"),
	liarOfFour("questions", "floods the others with queries"),
	liarOfFour("far", "sends one proposal far ahead to only one other replica, and joins each view change"),
}

// liarsOfSeven returns a case in which two of seven replicas tell the same lie. They are the primaries of views 0 and
// 3, so each of them causes a separate view change.
func liarsOfSeven(lie, what string) fault {
	return fault{name: "lie-" + lie, what: "two of seven replicas " + what, lie: lie, liars: []int{0, 3}}
}

// liarOfFour returns a case in which one of four replicas, the first primary, is faulty.
func liarOfFour(lie, what string) fault {
	return fault{
		name: "liar-" + lie, what: "one of four replicas " + what, lie: lie, liars: []int{0},
		long: true, duration: liarDuration, limit: liarLimit, ownLoad: testOneLiar,
	}
}
