package pbftd

import (
	"log/slog"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/config"
)

// tuneThreads fits Go's scheduler to a machine with more replicas than CPUs. There a second thread finds no
// idle CPU: waking it, and the timers of the runtime's monitor, only take time from the other replicas.
// It reports whether it chose one thread itself.
func tuneThreads(log *slog.Logger, o *options, cfg *config.Config, indices []int) (chosen bool) {
	if o.gomaxprocs > 0 {
		runtime.GOMAXPROCS(o.gomaxprocs)
	}
	replicas, cpus := onSameHost(cfg.Nodes, indices[0]), runtime.NumCPU()
	if o.all || replicas <= cpus {
		return false
	}
	if chosen = o.gomaxprocs == 0 && os.Getenv("GOMAXPROCS") == ""; chosen {
		runtime.GOMAXPROCS(1)
	}
	raised := raiseTimerSlack()
	log.Info("replicas share the CPUs of this machine",
		"replicas", replicas, "cpus", cpus, "gomaxprocs", runtime.GOMAXPROCS(0), "timer_slack_raised", raised)
	return chosen && cpus > 1
}

// loadInterval is how often a replica with one thread checks how busy that is.
const loadInterval = time.Second

// followLoad adds a second thread while the first one is busy, until stop is called.
func followLoad() (stop func()) {
	ticker, done := time.NewTicker(loadInterval), make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for began, before := time.Now(), cpuTime(); ; {
			select {
			case now := <-ticker.C:
				used := cpuTime()
				runtime.GOMAXPROCS(threadsFor(used-before, now.Sub(began)))
				began, before = now, used
			case <-done:
				return
			}
		}
	})
	return func() {
		ticker.Stop()
		close(done)
		running.Wait()
	}
}

// threadsFor returns the threads for a replica that used so much CPU time. Above two thirds of a CPU, the others
// wait for it and leave CPUs idle, as when it serves the reads of many connections.
func threadsFor(used, within time.Duration) int {
	if used > within*2/3 {
		return 2
	}
	return 1
}

// cpuTime returns the CPU time of this process.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails for wrong arguments only
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// onSameHost returns the number of replicas on the host of replica self, which is one of them.
func onSameHost(nodes []config.Node, self int) (count int) {
	host := nodes[self].Host
	for _, n := range nodes {
		if !n.Removed && (n.Host == host || config.IsLoopback(n.Host) && config.IsLoopback(host)) {
			count++
		}
	}
	return count
}
