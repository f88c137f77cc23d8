package command

import (
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/pbft-go/pbft/config"
)

// These are the upper bounds on GOGC with "durability: memory" and "durability: disk". The bound for disk is higher
// because saves allocate more, and most of the slowest batches were found to coincide with a collection on some
// replica.
const (
	gcPercent       = 50
	gcPercentOnDisk = 100
)

// The cost of a collection depends on the part of the heap that contains pointers. The state and the batches contain
// none, so letting the heap double would waste as much memory as they occupy, for little gain. The garbage between two
// collections is therefore limited to garbageBytes per replica or, for a large heap, to 1/garbageShare of its size.
const (
	garbageBytes = 48 * mib
	garbageShare = 8
)

// crowdedInterval is the minimum time between two warnings that the memory limit is too low.
const crowdedInterval = time.Minute

// tuneMemory adapts the garbage collector and the caches in cfg to the memory that the process may use. It must be
// called before any large allocation. Calling stop ends the tuning.
func tuneMemory(cfg *config.Config, replicas int, log *slog.Logger) (stop func()) {
	limit := chooseLimit(os.Getenv("GOMEMLIMIT"), debug.SetMemoryLimit(-1), os.DirFS("/"))
	if limit.bytes == 0 || limit.bytes >= minLimitForHugePages {
		adviseHugePages()
	}
	if limit.bytes > 0 {
		debug.SetMemoryLimit(limit.forRuntime())
		limit.fit(cfg, replicas, log)
	}
	p := &pacer{replicas: int64(replicas), limit: limit, log: log}
	if os.Getenv("GOGC") == "" {
		p.maxPercent = gcPercent
		if cfg.Durability == config.Disk {
			p.maxPercent = gcPercentOnDisk
		}
	}
	p.collected()
	return p.stop
}

// stateCommands names the subcommands that load a whole state without running a replica.
var stateCommands = []string{"check", "compare", "dump", "finish", "import", "restore", "seal"}

// limitGarbage paces the collector for one of stateCommands, which must fit into the memory of the replica's host. By
// default, Go would let the heap grow to twice the size of the state. Calling stop ends the pacing.
func limitGarbage() (stop func()) {
	p := &pacer{replicas: 1}
	if os.Getenv("GOGC") == "" {
		p.maxPercent = gcPercentOnDisk
	}
	p.collected()
	return p.stop
}

// A pacer sets GOGC after each collection, and warns if the memory limit is about to be reached.
type pacer struct {
	replicas   int64
	maxPercent int64 // maxPercent is 0 if the operator has set GOGC.
	limit      memoryLimit
	log        *slog.Logger

	mu      sync.Mutex
	percent int64
	warned  time.Time
	stopped bool
}

func (p *pacer) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
}

// collected adapts GOGC to the current heap, and arranges to be called again after the next collection.
func (p *pacer) collected() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}

	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(samples)
	live := int64(samples[0].Value.Uint64())
	scanned := int64(samples[1].Value.Uint64())

	if percent := p.percentFor(live, scanned); percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(int(percent))
	}
	p.warnIfCrowded(live, time.Now())

	// The sentinel contains a pointer, because the runtime packs tiny pointer-free objects together, and the cleanup might
	// then never run.
	runtime.AddCleanup(new(*byte), (*pacer).collected, p)
}

// percentFor returns the value for GOGC, given the size of the live heap and the number of bytes that a collection must
// scan.
func (p *pacer) percentFor(live, scanned int64) int64 {
	garbage := max(p.replicas*garbageBytes, live/garbageShare, scanned)
	return min(p.maxPercent, 100*garbage/max(live, 1))
}

func (p *pacer) warnIfCrowded(live int64, now time.Time) {
	if p.limit.bytes == 0 || live < p.limit.forRuntime()/10*9 || now.Sub(p.warned) < crowdedInterval {
		return
	}
	p.warned = now
	p.log.Warn("memory is nearly used up, so the process slows down and may be killed; "+
		"raise the limit (docs/production.md#memory)",
		"live_mib", live/mib, "limit_mib", p.limit.bytes/mib, "limit_from", p.limit.source)
}
