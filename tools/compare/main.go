//go:build linux

// Command compare puts the same load on a cluster of this repository's replicas and on etcd or CometBFT, in turn, and
// prints how they compare:
//
//	go -C tools/compare run .                              five rounds, about 100 minutes
//	go -C tools/compare run . --only plain --tls=false     only JSON and unary gRPC, without keys
//	go -C tools/compare run . --only proxy                 only JSON and unary gRPC through "pbft serve"
//	go -C tools/compare run . --only clientv3              only the loads through etcd's API
//	go -C tools/compare run . --only CometBFT              only the comparison with CometBFT
//	go -C tools/compare run . --only library               only the libraries for Python and TypeScript
//	go -C tools/compare run . --only 'Python, 50 gets'     only one of their loads
//	go -C tools/compare run . --only processes             only the services of six processes, also in Go
//	go -C tools/compare run . --only large                 only the values of 900 kB
//	go -C tools/compare run . --only command               only pbft and etcdctl as processes
//	go -C tools/compare run . --only consortium            only the banks that share the ledger program
//	go -C tools/compare run . --only failover              only the pause after the leader is killed or frozen
//	go -C tools/compare run . --wan                        instead, every entrance between emulated sites, as root
//	go -C tools/compare run . --rounds 1 --duration 1s     a quick check that it works
//	go -C tools/compare run . --json /tmp/figures.json
//	go -C tools/compare run . --only proxy --bin /tmp/bin  with the pbftd, pbft and etcd in that directory
//	go -C tools/compare run . --against /tmp/clone         with the replicas of another commit in place of etcd
//
// Each cluster tolerates one faulty node: the four replicas tolerate one that lies, and the three etcd nodes tolerate
// one that crashes. Both systems use their default settings, sync every write to disk, and use mutual TLS between nodes
// and with clients. The replicas' clients also sign every request. Every node runs as a separate process on this
// machine, and so does the load generator.
//
// There are six sets of loads. In the first, the replicas run kv, and each system is driven by its own Go client.
// Wherever a load has several connections to the replicas, each has a key of its own. A single connection is driven
// with Session.Start, except in the load named "Submit", which has a goroutine for each put, as etcd's loads do.
//
// The second set, whose names start with "plain", uses no client library. Each put is one call with JSON or unary gRPC,
// which goes to the primary or to etcd's leader.
//
// The third set, "proxy", takes the path that the README teaches. Its callers post to /request and /read of one
// "pbft serve", or call its unary methods Submit and Read, and each put has a new idempotency key. etcd's leader gets
// the same puts and linearizable reads through its JSON gateway or its stubs. The callers of
// both systems use plain text, while the connections behind them keep it. Each connection has one call in flight. A put
// counts only if it was executed for the first time, and a read only if it returns a value.
//
// In the fourth set, "clientv3", etcd's Go client drives both systems. The replicas run the etcd application behind
// "pbft serve --etcd". The latency of a watched put is the time from sending it until a watch on another connection
// delivers its event.
//
// The fifth set compares kv with four validators of CometBFT, which tools/cometbft pins and cometbft.toml tunes. Their
// job is easier: their store is not hashed, and their client neither signs nor uses TLS, and believes one validator.
//
// The last set, "library", compares our libraries for Python and TypeScript with python-etcd3 and npm's etcd3. It needs
// Node.js, npm, and Debian's python3-cryptography, python3-etcd3 and python3-yaml. The callers of a process share one
// client, and in Python each is a thread. Each put to the replicas has a new idempotency key, and their library has its
// default options unless the load is named "ungrouped". Several processes share one key with the default grant, and in
// Go each claims a client id. A get counts only if it returns the value of its own key.
//
// With --wan, the nodes and the callers are at emulated sites, as in tools/wan, and the result is the table of
// entrances in docs/performance.md. It takes about four minutes, and any call that fails ends it. The flag --only then
// selects columns, such as Python, and those for rounds, durations and tuning have no effect.
//
// The loads named "large" repeat some of these with eight values of 900 kB. Those named "command" start pbft or etcdctl
// for each request. A backup has the state and the history, and is verified. etcd has neither receipts nor a call for
// the history of a key, so it gets an ordinary put, and a watch from the first revision.
//
// To find out whether a change has helped, clone the commit before it, and name that with --against. The second system
// then has that clone's replicas, proxies, commands and libraries, and the consortium and the failovers are left out.
// A clone of the same commit shows the noise. To measure another release beside etcd, name its programs with --bin and
// its sources with --libraries. Either way, a load that calls the Go client has that of this source.
//
// The consortium has no counterpart in the other systems. Up to four banks with unequal loads make transfers in
// examples/programs/ledger.star, which shows what they cost each other.
//
// On a machine with fewer than four CPUs, all processes of both systems run with GOMAXPROCS=1 and a timer slack of 1
// ms. The flag --tune=false leaves those settings alone.
//
// Other work on the machine can affect a single measurement more than the difference between the two systems does. The
// systems therefore take turns, and the table shows medians over all rounds, and ratios that are computed within each
// round. It also shows the CPU time per request, summed over all of a system's processes and its load generator, and
// the parts of it that the proxy, the nodes and the primary take.
//
// The data is kept in a temporary directory; set TMPDIR to move it to another disk. To leave some CPUs free for other
// work, run: taskset -c 0-3 go -C tools/compare run .
//
// The exit code is 0 on success, 1 on failure, 2 for an invalid command line, and 130 after a signal.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// options holds the command-line flags.
type options struct {
	rounds   int
	duration time.Duration
	warmup   time.Duration
	json     string
	tls      bool
	tune     bool
	only     string
	bin      string

	nodeWarmup time.Duration
	libraries  string
	against    string
	wan        bool

	other      *options // other describes the second system if against is set.
	tree       string   // tree holds the sources of the programs, unless those are this repository's.
	programs   cluster.Programs
	generators map[language]string // generators holds the paths of the libraries' load generators.
}

func (o *options) define(fs *flag.FlagSet) {
	fs.IntVar(&o.rounds, "rounds", 5, "number of times that each load is run on each system")
	fs.DurationVar(&o.duration, "duration", 5*time.Second, "length of the measured part of a load")
	fs.DurationVar(&o.warmup, "warmup", 4*time.Second, "length of the unmeasured warm-up before each load")
	fs.StringVar(&o.json, "json", "", "write all figures to this `FILE`; a relative path starts from tools/compare")
	fs.BoolVar(&o.tls, "tls", true, "use keys and TLS in both systems; without them, a replica can impersonate others")
	fs.BoolVar(&o.tune, "tune", true,
		"give all processes one thread and a timer slack of 1 ms if they outnumber the CPUs")
	fs.StringVar(&o.only, "only", "", "measure only the loads whose name contains this `TEXT`, such as \"200 puts\"")
	fs.StringVar(&o.bin, "bin", "", "take the programs from this `DIR` instead of building them")
	fs.DurationVar(&o.nodeWarmup, "node-warmup", 10*time.Second,
		"how long each load for Node.js runs before the first round, so that its code is compiled")
	fs.StringVar(&o.libraries, "libraries", "../..",
		"take the libraries from the clone in this `DIR`; a relative path starts from tools/compare")
	fs.Func("against", "compare with the clone in this `DIR` instead of etcd; a relative path starts from tools/compare",
		func(dir string) (err error) {
			o.against, err = filepath.Abs(dir)
			return err
		})
	fs.BoolVar(&o.wan, "wan", false, "measure every entrance between emulated sites, instead of the loads on one host")
	fs.Usage = func() {
		fmt.Fprintln(fs.Output(), "usage: go -C tools/compare run . [flags]\n\nflags:")
		fs.PrintDefaults()
	}
}

func (o *options) check(args []string) error {
	others := len(mixesNamed(o.only)) + len(failoversNamed(o.only))
	selected := shapesNamed(o.only)
	allNeedKeys := len(selected) > 0 && !slices.ContainsFunc(selected, func(s shape) bool { return !s.needsKeys() })

	switch {
	case len(args) > 0:
		return fmt.Errorf("unexpected argument %q; -h lists the flags", args[0])
	case o.rounds < 1:
		return fmt.Errorf("--rounds must be at least 1, got %d", o.rounds)
	case o.duration < 100*time.Millisecond:
		return fmt.Errorf("--duration must be at least 100ms, because CPU time is counted in steps of 10ms; got %v",
			o.duration)
	case o.warmup < 0:
		return fmt.Errorf("--warmup must not be negative, got %v", o.warmup)
	case o.nodeWarmup < 0:
		return fmt.Errorf("--node-warmup must not be negative, got %v", o.nodeWarmup)
	case o.wan && (!o.tls || o.json != "" || o.against != ""):
		return errors.New("--wan always uses keys, and only prints a table; omit --tls=false, --json and --against")
	case o.wan && len(columnsNamed(o.only)) == 0:
		return fmt.Errorf("with --wan, --only must name curl, Go, Python, TypeScript or etcd; got %q", o.only)
	case o.wan:
		return nil
	case allNeedKeys && !o.tls:
		return fmt.Errorf("--only %q selects only loads that need keys; omit --tls=false", o.only)
	case len(selected)+others == 0, o.against != "" && len(o.shapes()) == 0:
		return fmt.Errorf("--only must be part of a load's name, such as %q; got %q", shapes[0].Name, o.only)
	}
	return nil
}

func main() {
	if len(os.Args) == 3 && os.Args[1] == "load" { // This is the load generator; see target.measure.
		if err := runLoad(os.Args[2]); err != nil {
			log.Fatal(err)
		}
		return
	}
	if len(os.Args) == 2 && os.Args[1] == "generate" { // This is the generator for Go; see generator.
		if err := generate(os.Stdin, os.Stdout); err != nil {
			log.Fatal(err)
		}
		return
	}

	var o options
	fs := flag.NewFlagSet("compare", flag.ExitOnError)
	o.define(fs)
	_ = fs.Parse(os.Args[1:]) // The flag set exits the program on an error.
	cluster.Main("compare", o.check(fs.Args()), o.run)
}
