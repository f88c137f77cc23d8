package pbftd

import (
	"log/slog"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
)

func TestOneThreadOnlyWhereReplicasOutnumberCPUs(t *testing.T) {
	const before = 3
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	local := config.Node{Host: "127.0.0.1"}
	for name, c := range map[string]struct {
		host  string      // of one replica per CPU
		other config.Node // one more
		o     options
		env   string
		want  int
	}{
		"one host":           {host: "a", other: config.Node{Host: "a"}, want: 1},
		"loopback addresses": {host: "localhost", other: local, want: 1},
		"another host":       {host: "a", other: config.Node{Host: "b"}, want: before},
		"a removed replica":  {host: "a", other: config.Node{Host: "a", Removed: true}, want: before},
		"one process":        {host: local.Host, other: local, o: options{all: true}, want: before},
		"flag":               {host: local.Host, other: local, o: options{gomaxprocs: 2}, want: 2},
		"environment":        {host: local.Host, other: local, env: "3", want: before},
	} {
		runtime.GOMAXPROCS(before)
		t.Setenv("GOMAXPROCS", c.env)
		nodes := append(slices.Repeat([]config.Node{{Host: c.host}}, runtime.NumCPU()), c.other)
		chosen := tuneThreads(slog.New(slog.DiscardHandler), &c.o, &config.Config{Nodes: nodes}, []int{0})
		if want := c.want == 1 && runtime.NumCPU() > 1; chosen != want {
			t.Errorf("%s: the threads follow the load: %v, want %v", name, chosen, want)
		}
		if got := runtime.GOMAXPROCS(0); got != c.want {
			t.Errorf("%s: %d threads, want %d", name, got, c.want)
		}
	}
}

func TestABusyReplicaGetsASecondThread(t *testing.T) {
	for percent, want := range map[time.Duration]int{0: 1, 55: 1, 70: 2, 200: 2} { //maporder: each by itself
		if got := threadsFor(percent*time.Second/100, time.Second); got != want {
			t.Errorf("%d %% of a CPU: %d threads, want %d", percent, got, want)
		}
	}
}
