package pbftd

import (
	"log/slog"
	"os"
	"runtime"

	"github.com/pbft-go/pbft/config"
)

// tuneThreads fits Go's scheduler to a machine with more replicas than CPUs. There a second thread finds no
// idle CPU: waking it, and the timers of the runtime's monitor, only take time from the other replicas.
func tuneThreads(log *slog.Logger, o *options, cfg *config.Config, indices []int) {
	if o.gomaxprocs > 0 {
		runtime.GOMAXPROCS(o.gomaxprocs)
	}
	replicas, cpus := onSameHost(cfg.Nodes, indices[0]), runtime.NumCPU()
	if o.all || replicas <= cpus {
		return
	}
	if o.gomaxprocs == 0 && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1)
	}
	raised := raiseTimerSlack()
	log.Info("replicas share the CPUs of this machine",
		"replicas", replicas, "cpus", cpus, "gomaxprocs", runtime.GOMAXPROCS(0), "timer_slack_raised", raised)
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
