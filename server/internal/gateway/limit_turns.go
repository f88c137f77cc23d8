package gateway

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/pbft-go/pbft/server/internal/cputime"
)

// A callRate shares a number of calls per second among callers, by charging each call the same part of a second.
type callRate struct {
	turns *cputime.Scheduler
	price time.Duration
}

// newCallRate returns a rate that admits a second's worth of calls at once, and lets as many callers wait.
func newCallRate(perSecond int) callRate {
	price := time.Second / time.Duration(perSecond)
	burst := time.Second - price // The last call overdraws the budget.
	return callRate{
		turns: cputime.NewScheduler(cputime.Limits{Share: 1, Burst: burst, MaxWaiting: perSecond}),
		price: price,
	}
}

// take waits for the caller's turn, and reports whether it got one.
func (r callRate) take(ctx context.Context, caller string) bool {
	return r.turns.Do(ctx, caller, func() (time.Duration, error) { return r.price, nil }) == nil
}

// turnOwner returns the name under which a caller takes turns: its key, or else its host. If neither is known, it
// returns the client id that the caller is asking about.
func turnOwner(ctx context.Context, client string) string {
	if key := callerOf(ctx); key != nil {
		return string(key)
	}
	if p, ok := peer.FromContext(ctx); ok {
		host, _, _ := net.SplitHostPort(p.Addr.String())
		return host
	}
	return client
}
