package replica

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/archive"
	"github.com/pbft-go/pbft/internal/wait"
	"github.com/pbft-go/pbft/server/execution"
)

const (
	// maxHistoryReaders is the number of callers whose calls for the history are served at once. The others wait in line.
	maxHistoryReaders = 4
	// historyRest is how many times as long as a step took that all readers of the history must pause after it.
	historyRest = 4
	// A call ends with the step in which it has sent readBytes, or has hashed attestBytes.
	readBytes   = 4 << 20
	attestBytes = 32 << 20
)

// historyReaders shares the replica among the callers that read its history. The zero value is ready for use.
type historyReaders struct {
	once    sync.Once
	callers sync.Map      // callers maps a caller to a channel that is closed when its current call ends.
	slots   chan struct{} // slots counts the calls that are being served.
	turn    chan struct{} // turn is full during a step and the pause after it.
}

// enter waits until a call may be served. A caller gets one slot at most, so it cannot keep the others out.
func (h *historyReaders) enter(ctx context.Context, caller string) (leave func(), err error) {
	h.once.Do(func() { h.slots, h.turn = make(chan struct{}, maxHistoryReaders), make(chan struct{}, 1) })
	ended := make(chan struct{})
	for {
		earlier, busy := h.callers.LoadOrStore(caller, ended)
		if !busy {
			break
		}
		select {
		case <-earlier.(chan struct{}):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	end := func() { h.callers.Delete(caller); close(ended) }
	if err := wait.Send(ctx, h.slots, struct{}{}); err != nil {
		end()
		return nil, err
	}
	return func() { <-h.slots; end() }, nil
}

// step waits for the caller's turn, and calls work, which returns how long it kept the replica busy.
func (h *historyReaders) step(ctx context.Context, work func() (time.Duration, error)) error {
	if err := wait.Send(ctx, h.turn, struct{}{}); err != nil {
		return err
	}
	took, err := work()
	time.AfterFunc(historyRest*took, func() { <-h.turn })
	return err
}

// scanHistory passes about partBytes of the records at the start of rest to use, and advances rest beyond them.
func (b backend) scanHistory(ctx context.Context, rest *archive.Range, bodies bool, use func(*archive.Record)) error {
	type answer struct {
		records []*archive.Record
		last    uint64
		took    time.Duration
	}
	span := *rest
	return b.backups.history.step(ctx, func() (time.Duration, error) {
		// A caller must not escape the pause by cancelling its call.
		a, err := askExecutor(context.WithoutCancel(ctx), b.exec, func(e *execution.Engine) answer {
			a, began, size := answer{last: span.Last}, time.Now(), 0
			for r := range e.Records(span.First, span.Last, bodies) {
				a.records = append(a.records, r)
				if size += weight(r); size >= partBytes {
					a.last = r.Header.N
					break
				}
			}
			a.took = time.Since(began)
			return a
		})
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

// enterHistory waits until a call may be served, and cuts its range down to the batches that have been executed.
func (b backend) enterHistory(ctx context.Context, caller string, span *archive.Range) (leave func(), err error) {
	head, _ := b.exec.feeds.reached(0)
	if span.Last = min(span.Last, head); span.First > head {
		return nil, fmt.Errorf("replica %d has not executed batch %d yet", b.o.Index, span.First)
	}
	return b.backups.history.enter(ctx, caller)
}

// ReadHistory implements backends.Archive.
func (b backend) ReadHistory(ctx context.Context, caller string, first, last uint64, send func([]byte) error) error {
	rest := archive.Range{First: first, Last: last}
	leave, err := b.enterHistory(ctx, caller, &rest)
	if err != nil {
		return err
	}
	defer leave()
	for sent := 0; sent < readBytes && rest.First <= rest.Last; {
		var buf []byte
		if err := b.scanHistory(ctx, &rest, true, func(r *archive.Record) { buf = r.Append(buf, b.cluster) }); err != nil {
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
}

// AttestHistory implements backends.Archive.
func (b backend) AttestHistory(
	ctx context.Context, caller string, first, last uint64, state crypto.Digest,
) ([]byte, error) {
	rest := archive.Range{First: first, Last: last}
	leave, err := b.enterHistory(ctx, caller, &rest)
	if err != nil {
		return nil, err
	}
	defer leave()
	a, hashed := archive.Attestation{Replica: b.o.Index, Range: rest}, 0
	for hashed < attestBytes && len(a.Held) < archive.MaxAttested && rest.First <= rest.Last {
		if err := b.scanHistory(ctx, &rest, false, func(r *archive.Record) {
			a.Held, hashed = append(a.Held, archive.Attested{N: r.Header.N, Marks: r.Marks()}), hashed+weight(r)
		}); err != nil {
			return nil, err
		}
	}
	if a.Last = rest.First - 1; len(a.Held) > archive.MaxAttested {
		a.Held, a.Last = a.Held[:archive.MaxAttested], a.Held[archive.MaxAttested].N-1
	}
	// The key can change with the epoch, so only the event loop may read it.
	signer, err := askLoop(ctx, b.Replica, func() crypto.Signer { return b.signer() })
	if err != nil {
		return nil, err
	}
	a.Sign(signer, b.cluster, state)
	return a.Append(nil, nil), nil
}
