package command

import (
	"io/fs"
	"log/slog"
	"math"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const mib = 1 << 20

const (
	// minLimitForHugePages is the lowest memory limit at which the heap uses huge pages. The kernel charges for a whole
	// huge page even when the runtime believes that it has returned most of it.
	minLimitForHugePages = 2048 * mib
	// programBytes is what the kernel charges for the program's code, which the runtime does not count.
	programBytes = 32 * mib

	// defaultCache is the default of history_bytes and of result_cache. Under a memory limit, each of them gets at most
	// 1/cacheShare of a replica's memory, but no less than minCache.
	defaultCache = 64 * mib
	cacheShare   = 16
	minCache     = 4 * mib
)

// A memoryLimit is how much memory the process may use.
type memoryLimit struct {
	bytes  int64  // bytes is 0 if there is no limit.
	source string // source is fromEnvironment, or the name of the file that sets the limit.
}

const fromEnvironment = "GOMEMLIMIT"

// chooseLimit returns the process's memory limit. variable is the text of GOMEMLIMIT, and parsed is the value that the
// runtime derived from it. If the variable is set, even to "off", it takes precedence over the container's limit.
func chooseLimit(variable string, parsed int64, root fs.FS) memoryLimit {
	switch {
	case variable == "":
		return cgroupLimit(root)
	case parsed == math.MaxInt64:
		return memoryLimit{}
	}
	return memoryLimit{bytes: parsed, source: fromEnvironment}
}

// forRuntime returns the limit to give to the Go runtime. The runtime's limit is only a target, whereas the kernel
// kills a process that exceeds its container's limit, so a container's limit is reduced by a margin.
func (l memoryLimit) forRuntime() int64 {
	if l.source == fromEnvironment {
		return l.bytes
	}
	return max(l.bytes-l.bytes/20-programBytes, l.bytes/2)
}

// fit shrinks the caches that are at their default sizes, and warns if the given number of replicas may still need more
// than the limit. The other large settings are shared by the cluster, so a single replica cannot change them.
func (l memoryLimit) fit(cfg *config.Config, replicas int, log *slog.Logger) {
	each := l.bytes / int64(replicas)
	for _, cache := range []*int{&cfg.HistoryBytes, &cfg.ResultCache} {
		if *cache == defaultCache {
			*cache = int(min(defaultCache, max(minCache, each/cacheShare/mib*mib)))
		}
	}
	log = log.With("limit_mib", l.bytes/mib, "limit_from", l.source)
	log.Info("memory is limited", "history_mib", cfg.HistoryBytes/mib, "result_cache_mib", cfg.ResultCache/mib)
	base := baseMemory(cfg)
	state := stateMemory(int64(cfg.MaxStateBytes))
	needed := int64(replicas) * (base + state) / mib
	switch {
	case each < base:
		log.Warn("the memory limit is too low for a replica under load, even without a state; raise it (docs/production.md)",
			"needed_without_state_mib", int64(replicas)*base/mib, "needed_mib", needed)
	case each < base+state:
		log.Warn("a state of max_state_bytes does not fit into the memory limit; "+
			"raise the limit, or lower max_state_bytes (docs/production.md#memory)",
			"max_state_mib", cfg.MaxStateBytes/mib, "state_that_fits_mib", (each-base)*mib/stateMemory(mib)/mib,
			"needed_mib", needed)
	case each < base+timerMemory(cfg):
		log.Warn("a state that is full of timers does not fit into the memory limit; if the program sets many, "+
			"move it to version 1 of the language, raise the limit, or lower max_state_bytes (docs/production.md#memory)",
			"max_state_mib", cfg.MaxStateBytes/mib, "state_that_fits_mib", (each-base)/timerFactor/mib,
			"needed_mib", int64(replicas)*(base+timerMemory(cfg))/mib)
	}
}

// timerFactor is the memory for each byte that timers count towards max_state_bytes, if their index is not counted. A
// timer with a short key counts 24 bytes, but holds 129, to which stateMemory would add half.
const timerFactor = 8

// timerMemory returns the memory that a state full of timers takes, or 0 if there is no reason to expect more than
// stateMemory. Later versions of the language count the index, kv bounds it, and etcd has only one timer.
func timerMemory(cfg *config.Config) int64 {
	if !rules.RunsPrograms(cfg.StateMachine, cfg.RulesVersion) || cfg.AppVersion > 0 {
		return 0
	}
	return timerFactor * int64(cfg.MaxStateBytes)
}

// stateMemory returns the memory that a state of the given size takes, with its checkpoints and garbage.
func stateMemory(size int64) int64 { return size + size/2 }

// baseMemory returns the memory that a replica needs in addition to its state under a steady load of small requests.
//
// It simplifies the full formula, in which peak resident memory stays below the sum of these terms:
//
//	code and buffers  96 MiB
//	state             1.2 × the number of keys × entry
//	index             2 × key size + 8, for each ordered key
//	timers            key size + 100, for each timer
//	idempotency keys  1.2 × about 120, for each key that is remembered
//	unsaved keys      2 × key size + 8, for each write since the last save
//	checkpoints       3 × writes × (entry + 130), and at most 3 × the state
//	history           history_bytes; with durability: disk and batches below 20 KiB, at least 1.25 × save
//	window            the size of 2 × ckpt_interval batches, minus the history term, if that is positive
//	effects           the keys, values and results since the last save: normally save, and at most 4 × save
//	clients           1 KiB + 32 × client_window + up to 2 × reply_bytes, for each client
//	result cache      at most result_cache
//	mirrors           up to 32 MiB of overwritten values, while a client is copying the state
//	queues            3 × the requests and results in flight
//	garbage           48 MiB, or an eighth of all other terms if that is more
//
// Here, entry is the size of a key and its value, plus 8 bytes. A value of more than 256 bytes is rounded up to a
// multiple of 512, and takes another 44 bytes. The number of writes between two checkpoints, writes, is ckpt_interval
// times the writes in a batch, which under full load holds about half of the requests in flight. The batches between
// two saves of the state have the size save, which is protocol.SaveBytes.
//
// The effects are often small, because a put in kv adds only the size of its key plus 5 bytes. Each transfer of a state
// keeps two versions of every part that differs. Deleting keys can briefly double the size of the index, and a
// restarting replica holds all batches since its last save.
func baseMemory(cfg *config.Config) int64 {
	const fixed = 96*mib + garbageBytes
	history := int64(cfg.HistoryBytes)
	if cfg.Durability == config.Disk {
		history = max(history, int64(protocol.SaveBytes(cfg.HistoryBytes))*5/4)
	}
	return fixed + history + int64(cfg.ResultCache)
}
