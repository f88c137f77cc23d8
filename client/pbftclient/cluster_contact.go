package pbftclient

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

const (
	// contactStep is the time between two looks at the connections. The wait is counted in steps, so a time in which
	// this process was itself stalled counts as only one.
	contactStep = 250 * time.Millisecond
	// contactPing is how long the replicas may be silent before they are asked for a sign of life. A proxy's other
	// checks normally provoke one every second.
	contactPing = 5 * contactStep
	// contactBusy is the number of bytes in one step above which the wait begins anew. The other replicas' answers may be
	// queued behind them on a slow downlink.
	contactBusy = 16 << 10
)

// CheckContact implements privateapi.Client. Any byte on a working connection is a sign of life, because an answer may
// be stuck behind large messages. Neither the primary nor f faulty replicas can make the check fail.
func (p privateClient) CheckContact(ctx context.Context, patience time.Duration) error {
	var pings sync.WaitGroup
	defer pings.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	first := map[*membership.Link]int64{}
	var received int64
	for waited := time.Duration(0); ; waited += contactStep {
		// The voters may change during the wait.
		view, err := p.c.votersView()
		if err != nil {
			wait.Sleep(ctx, contactStep)
			return reasonOf(err)
		}

		before := received
		received = receivedFromAll(view)
		busy := waited > 0 && received-before > contactBusy

		voters := view.Voters()
		silent := silentVoters(view, first)
		switch {
		case busy, !voters.Decide(silent):
			return nil
		case waited >= patience:
			return fmt.Errorf("%d of %d replicas have timed out", silent.Len(), voters.Len())
		case waited == contactPing:
			pings.Go(func() { clusterview.AskAll(ctx, view, ping) })
		}

		if !wait.Sleep(ctx, contactStep) {
			return ctx.Err()
		}
	}
}

func receivedFromAll(view *clusterview.View) (bytes int64) {
	for _, link := range view.Conns {
		if link != nil {
			bytes += link.Received()
		}
	}
	return bytes
}

// silentVoters returns the voters that have sent nothing since their links were entered in first, which maps a link to
// the bytes that it had received by then. It enters the links that are missing.
func silentVoters(view *clusterview.View, first map[*membership.Link]int64) quorum.Set {
	return view.Voters().Where(func(i int) bool {
		if i >= len(view.Conns) || view.Conns[i] == nil {
			return true
		}

		link := view.Conns[i]
		if _, seen := first[link]; !seen {
			first[link] = link.Received()
		}
		return link.GetState() != connectivity.Ready || link.Received() == first[link]
	})
}

func ping(ctx context.Context, g grpc.ClientConnInterface) (*healthv1.HealthCheckResponse, error) {
	return healthv1.NewHealthClient(g).Check(ctx, &healthv1.HealthCheckRequest{}, grpc.WaitForReady(true))
}
