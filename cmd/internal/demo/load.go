package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/client/ui"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// loadClient is the client id of the load, by which the page tells it from the user's requests.
	loadClient = request.AdminClient + "/load"
	// loadPrefix begins every key that the load uses, so that it leaves the user's keys alone.
	loadPrefix = "weather/"
)

// sendLoad submits one request at a time, at up to the given rate, until ctx ends. It goes through the page's client,
// so that the diagrams can show when the requests were sent and when the replies arrived.
func sendLoad(ctx context.Context, page *ui.Server, app string, rate float64) {
	if rate == 0 {
		return
	}
	const longestPause = 24 * 60 * 60 // longestPause, in seconds, keeps a tiny rate from overflowing the interval.
	i := 0
	wait.Every(ctx, time.Duration(min(1/rate, longestPause)*float64(time.Second)), func() {
		// The error is ignored: the client retries for as long as it takes, and the page shows why the cluster does not
		// answer.
		_ = page.Submit(ctx, loadClient, operation(app, i))
		i++
	})
}

var (
	cities  = []string{"lisbon", "nairobi", "osaka", "quito", "tromso"}
	weather = []string{"sunny", "cloudy", "windy", "rainy", "foggy", "clear", "stormy"}
)

// operation returns the i'th operation of the load for the given application.
func operation(app string, i int) []byte {
	city := cities[i%len(cities)]
	report := weather[i%len(weather)]
	switch {
	case app == "etcd":
		return etcdPut(loadPrefix+city, report)
	case app != "kv":
		return fmt.Appendf(nil, "%s is %s", city, report)
	case i%3 == 2:
		return fmt.Appendf(nil, "get %s%s", loadPrefix, city)
	}
	return fmt.Appendf(nil, "put %s%s %s", loadPrefix, city, report)
}
