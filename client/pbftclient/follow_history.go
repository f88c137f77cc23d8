package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// An Executed is a request in the cluster's history, as yielded by [Client.History].
type Executed struct {
	N      uint64 // N is the sequence number of the batch that executed it.
	Client string
	Number uint64
	Op     []byte
}

// A GapError reports that the batches from First to Last, inclusive, were executed, but that too few replicas
// still hold them.
type GapError struct{ First, Last uint64 }

// Error implements error.
func (e *GapError) Error() string {
	return fmt.Sprintf("pbftclient: batches %d to %d are missing", e.First, e.Last)
}

// History returns an iterator over the executed operations, in order, starting at the batch with sequence
// number from. Each operation is confirmed by f+1 replicas. If the client has a key, it needs [RightRead].
//
// The iteration continues after a [*GapError], and ends after any other error. If it ends without such an
// error, it has reached every request that was answered before it began.
func (c *Client) History(ctx context.Context, from uint64) iter.Seq2[Executed, error] {
	return func(yield func(Executed, error) bool) {
		errStopped := errors.New("the caller stopped iterating")
		err := c.readHistory(ctx, from, func(x Executed, err error) error {
			if !yield(x, err) {
				return errStopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopped) {
			yield(Executed{}, err)
		}
	}
}

func (c *Client) readHistory(ctx context.Context, from uint64, emit func(Executed, error) error) error {
	if err := c.awaitLimits(ctx); err != nil {
		return err
	}
	view, err := c.confirmedView(ctx)
	if err != nil {
		return reasonOf(err)
	}

	reader := clusterview.DumpReader{
		Voters: view.Voters(),
		Fetch: func(ctx context.Context, replica int, from uint64) (*pbftv1.DumpResponse, error) {
			dump := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.DumpResponse, error) {
				return pbftv1.NewAdminServiceClient(g).Dump(ctx, &pbftv1.DumpRequest{From: from})
			}

			// Reading may take long enough for keys to be retired meanwhile.
			current, err := c.confirmedView(ctx)
			if err != nil {
				return nil, statusOf(reasonOf(err))
			}
			return clusterview.AskOne(ctx, current, replica, dump)
		},
		Batch: func(requests []*pbftv1.DumpEntry) error {
			for _, e := range requests {
				executed := Executed{N: e.GetN(), Client: e.GetClient(), Number: e.GetNumber(), Op: e.GetOp()}
				if err := emit(executed, nil); err != nil {
					return err
				}
			}
			return nil
		},
		Gap: func(gap clusterview.DumpGap) error {
			return emit(Executed{}, &GapError{First: gap.First, Last: gap.Last})
		},
	}

	report, err := reader.Read(ctx, from)
	if report.Complete || (err != nil && !errors.Is(err, clusterview.ErrDumpCutShort)) {
		return err
	}

	// The end of the history is unconfirmed, and the caller must not mistake what it has received for all of it.
	var denials quorum.Tally[string]
	errs := []error{fmt.Errorf("pbftclient: no quorum confirms that the history ends before batch %d", report.Next)}
	for _, f := range report.Failures {
		why := f.Err.Error()
		if clusterview.Denied(f.Err) {
			denials.Add(f.Replica, why)
		}
		errs = append(errs, fmt.Errorf("replica %d: %s", f.Replica, why))
	}
	if view.Voters().Decide(denials.Heard()) {
		return &RefusedError{Reason: "UNAUTHENTICATED", Message: quorum.Explain(&denials, view.Voters())}
	}
	return errors.Join(errs...)
}
