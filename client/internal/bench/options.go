package bench

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"
)

// Defaults and limits of the benchmark.
const (
	// perClient is the default number of requests in flight per client id. A client id has a window of 1024 request
	// numbers, and using only half of the window keeps one late reply from stalling the client.
	perClient        = 512
	closedInFlight   = 100
	openInFlight     = 10_000
	openSeconds      = 4      // how many seconds of an open loop's requests may be in flight, up to openInFlight
	openClients      = 10     // enough client ids for openInFlight, and fewer than a default grant has
	maxClients       = 10_000 // the number of clients that replicas remember by default
	maxOutstanding   = 1_000_000
	maxRate          = 10_000_000
	maxOperationSize = 16 << 20
)

// Options holds the flags of the bench command. --outstanding and --rate accept lists. Each point of a series gets
// its own copy of the options, in which outstanding and rate hold that point's values.
type Options struct {
	outstandings list[int]
	rates        list[float64]
	sizeGiven    bool
	keysGiven    bool

	outstanding int
	clients     int
	connections int
	rate        float64
	workload    string
	keys        int
	prefix      string // prefix begins every key. Points adds the random name.
	overwrite   bool
	size        int
	seed        uint64
	duration    time.Duration
	warmup      time.Duration
	json        string
	plot        string
	micro       *micro // nil unless the workload is a micro-benchmark
}

// Define adds the flags to fs.
func (o *Options) Define(fs *pflag.FlagSet) {
	fs.SortFlags = false
	fs.Func("outstanding", fmt.Sprintf("total number of requests in flight (default %d, or at most %d with --rate); "+
		"a `LIST` such as 1,10,100 measures a series", closedInFlight, openInFlight),
		o.outstandings.set("whole number", maxOutstanding, parseCount))
	fs.IntVar(&o.clients, "clients", 0,
		fmt.Sprintf("number of client ids that share the requests (default: outstanding / %d, rounded up, "+
			"and at most %d with --rate alone)", perClient, openClients))
	fs.IntVar(&o.connections, "connections", 1,
		"number of Go clients that share the client ids, each with its own connections")
	fs.Func("rate", "requests per second, or 0 to send as fast as answers arrive; "+
		"a `LIST` such as 100,1000 measures a series", o.rates.set("number", maxRate, parseRate))
	fs.StringVar(&o.workload, "workload", "log", "log, kv-put, kv-get (unordered reads), kv-mixed (ordered gets and "+
		"puts in equal parts), or one of the PBFT paper's micro-benchmarks 0/0, 4/0 and 0/4")
	fs.IntVar(&o.keys, "keys", 100_000, "number of distinct keys in the kv workloads")
	fs.StringVar(&o.prefix, "prefix", "", "put this `TEXT` before the random name with which the keys begin")
	fs.BoolVar(&o.overwrite, "overwrite", false, "leave the random name out, and so overwrite any entry whose key is "+
		"--prefix followed by a number")
	fs.IntVar(&o.size, "size", 64, "size of a write in bytes; does not apply to the micro-benchmarks")
	fs.Uint64Var(&o.seed, "seed", 1, "seed from which the operations are generated")
	fs.DurationVar(&o.duration, "duration", 10*time.Second, "how long each load is measured")
	fs.DurationVar(&o.warmup, "warmup", 2*time.Second, "how long each load runs before it is measured")
	fs.StringVar(&o.json, "json", "",
		"also write the figures to `FILE` as JSON (an array for a series); - prints them instead of the table")
	fs.StringVar(&o.plot, "plot", "", "write an SVG plot of a series' latency against its throughput to `FILE`")
}

// complete sets the defaults that depend on other flags, and validates the flags of one point.
func (o *Options) complete() error {
	if _, known := workloads[o.workload]; !known {
		return fmt.Errorf("--workload must be log, kv-put, kv-get, kv-mixed, 0/0, 4/0 or 0/4, got %q", o.workload)
	}
	if err := o.completeMicro(); err != nil {
		return err
	}
	mostClients := maxClients
	if o.outstanding == 0 {
		o.outstanding = closedInFlight
		if o.rate > 0 {
			o.outstanding = max(int(min(o.rate*openSeconds, openInFlight)), perClient, o.clients, o.connections)
			mostClients = openClients
		}
	}
	if o.clients == 0 {
		o.clients = max(min((o.outstanding+perClient-1)/perClient, mostClients), o.connections)
	}
	for _, x := range []struct {
		flag        string
		value       int
		least, most int
		why         string
	}{
		{"outstanding", o.outstanding, 1, maxOutstanding, ""},
		{"clients", o.clients, 1, min(o.outstanding, maxClients), " (each needs at least one request in flight)"},
		{"connections", o.connections, 1, o.clients, " (each needs at least one client)"},
		{"keys", o.keys, 1, 1_000_000_000, ""},
		{"size", o.size, o.smallest(), maxOperationSize, " for workload " + o.workload},
	} {
		if x.value < x.least || x.value > x.most {
			return fmt.Errorf("--%s must be between %d and %d%s, got %d", x.flag, x.least, x.most, x.why, x.value)
		}
	}
	switch {
	case !(o.rate >= 0 && o.rate <= maxRate): // Written this way, the condition also rejects NaN.
		return fmt.Errorf("--rate must be between 0 and %d, got %v", maxRate, o.rate)
	case o.duration <= 0:
		return fmt.Errorf("--duration must be positive, got %v", o.duration)
	case o.warmup < 0:
		return fmt.Errorf("--warmup must not be negative, got %v", o.warmup)
	}
	return nil
}

// KeyValue reports whether the workload needs a key-value store. If so, it also returns the workloads to suggest for a
// cluster without one.
func (o *Options) KeyValue() (needed bool, instead string) {
	instead = workloads[o.workload]
	return instead != "", instead
}

// Workload returns the name of the workload.
func (o *Options) Workload() string { return o.workload }

// ClientIDs returns the client ids that the load uses, given the result of Cluster.IDPrefix.
func (o *Options) ClientIDs(prefix string) []string {
	ids := make([]string, o.clients)
	for i := range ids {
		ids[i] = fmt.Sprintf("%s-%d", prefix, i)
	}
	return ids
}
