package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/gateway"
)

const (
	// maxHistoryReaders is the number of callers whose calls for the history are served at once. It bounds the records
	// that are held for callers who do not read them.
	maxHistoryReaders = 4
	// historyShare is the reciprocal of the share of the time that all readers of the history get together.
	historyShare = 5
	// A call ends with the step in which it has sent readBytes, or has hashed attestBytes.
	readBytes   = 4 << 20
	attestBytes = 32 << 20
)

// historyTurns holds the schedulers for the callers that read the history.
type historyTurns struct {
	calls *cputime.Scheduler // A turn is a whole call, including the time that the caller takes to read the answer.
	steps *cputime.Scheduler // A turn is one scanHistory.
}

func newHistoryTurns() historyTurns {
	return historyTurns{
		calls: cputime.NewScheduler(cputime.Limits{Slots: maxHistoryReaders}),
		steps: cputime.NewScheduler(cputime.Limits{Share: historyShare}),
	}
}

// serveHistory cuts span down to the batches that have been executed, and calls serve when it is the caller's turn.
func (b served) serveHistory(ctx context.Context, caller string, span *archive.Range, serve func() error) error {
	head, _ := b.exec.feeds.reached(0)
	if span.First > head {
		return fmt.Errorf("replica %d has not executed batch %d yet", b.o.Index, span.First)
	}
	span.Last = min(span.Last, head)

	return b.exec.history.calls.Do(ctx, caller, func() (time.Duration, error) {
		began := time.Now()
		err := serve()
		return time.Since(began), err
	})
}

// scanHistory passes about partBytes of the records at the start of rest to use, and advances rest beyond them.
func (b served) scanHistory(
	ctx context.Context, caller gateway.HistoryReader, rest *archive.Range, bodies bool, use func(*archive.Record),
) error {
	type answer struct {
		records []*archive.Record
		last    uint64
		took    time.Duration
	}

	span := *rest
	return b.exec.history.steps.Do(ctx, caller.Name, func() (time.Duration, error) {
		// The query is the replica's own. The caller must not escape the charge by cancelling its call, nor keep the
		// other readers waiting while its name rests.
		a, err := askExecutor(context.Background(), b.exec, func(e *execution.Engine) answer {
			a := answer{last: span.Last}
			began := time.Now()
			size := 0
			for r := range e.Records(span.First, span.Last, bodies) {
				size += weight(r)
				if !caller.SeesWrites {
					e.HideWrites(r)
				}
				a.records = append(a.records, r)
				if size >= partBytes {
					a.last = r.Header.N
					break
				}
			}
			a.took = time.Since(began)
			return a
		})

		// Encoding or hashing the records does not hold up the executor, but is charged to the caller all the same.
		began := time.Now()
		for _, r := range a.records {
			use(r)
		}
		rest.First = a.last + 1
		return a.took + time.Since(began), err
	})
}

// weight estimates the number of bytes that a record takes in memory.
func weight(r *archive.Record) int { return 256 + r.Size() }

// ReadHistory implements gateway.Member.
func (b served) ReadHistory(
	ctx context.Context, caller gateway.HistoryReader, first, last uint64, send func([]byte) error,
) error {
	rest := archive.Range{First: first, Last: last}
	return b.serveHistory(ctx, caller.Name, &rest, func() error {
		for sent := 0; sent < readBytes && rest.First <= rest.Last; {
			var buf []byte
			add := func(r *archive.Record) { buf = r.Append(buf, b.cluster) }
			if err := b.scanHistory(ctx, caller, &rest, true, add); err != nil {
				return err
			}

			for part := range slices.Chunk(buf, partBytes) {
				if err := send(part); err != nil {
					return err
				}
			}
			sent += len(buf)
		}
		return nil
	})
}

// AttestHistory implements gateway.Member.
func (b served) AttestHistory(
	ctx context.Context, caller gateway.HistoryReader, first, last uint64, state crypto.Digest,
) ([]byte, error) {
	rest := archive.Range{First: first, Last: last}
	attestation := archive.Attestation{Replica: b.o.Index, Range: rest}
	hashed := 0
	add := func(r *archive.Record) {
		attestation.Held = append(attestation.Held, archive.Attested{N: r.Header.N, Marks: r.Marks()})
		hashed += weight(r)
	}

	err := b.serveHistory(ctx, caller.Name, &rest, func() (err error) {
		for err == nil && hashed < attestBytes && len(attestation.Held) < archive.MaxAttested && rest.First <= rest.Last {
			err = b.scanHistory(ctx, caller, &rest, false, add)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	// The attestation must list every batch in its range that this replica holds. If the last step has found too many,
	// the range therefore ends just before the first one that is left out.
	attestation.Last = rest.First - 1
	if len(attestation.Held) > archive.MaxAttested {
		attestation.Last = attestation.Held[archive.MaxAttested].N - 1
		attestation.Held = attestation.Held[:archive.MaxAttested]
	}

	// The key can change with the epoch, so only the event loop may read it.
	signer, err := askLoop(ctx, b.Replica, func() crypto.Signer { return b.signer() })
	if err != nil {
		return nil, err
	}
	attestation.Sign(signer, b.cluster, state)
	return attestation.Append(nil, nil), nil
}
