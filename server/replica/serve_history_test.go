package replica

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/gateway"
)

// withHistory calls f on a fake clock, with a replica that has executed one batch.
func withHistory(t *testing.T, f func(*testing.T, served)) {
	t.Helper()
	testport.Bubble(t, func(t *testing.T) {
		x := testExecutor(4)
		x.r.exec = x
		x.execute(&consensus.Exec{N: 1})
		go x.run()
		defer x.close()
		synctest.Wait()
		f(t, served{x.r})
	})
}

func TestEachReaderOfTheHistoryGetsOneSlot(t *testing.T) {
	withHistory(t, func(t *testing.T, b served) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		served := make(chan int, 2*maxHistoryReaders+2)
		for call := range cap(served) {
			go func() {
				_ = b.ReadHistory(ctx, gateway.HistoryReader{Name: strconv.Itoa(call / 2)}, 1, 1, func([]byte) error {
					served <- call
					<-ctx.Done()
					return ctx.Err()
				})
			}()
			synctest.Wait()
			if want := min(call/2+1, maxHistoryReaders); len(served) != want {
				t.Fatalf("%d calls of %d callers are being served, want %d", len(served), call/2+1, want)
			}
		}
	})
}

func TestAllReadersOfTheHistoryShareAFifthOfTheTime(t *testing.T) {
	withHistory(t, func(t *testing.T, b served) {
		began := time.Now()
		var all sync.WaitGroup
		for caller := range 11 {
			all.Go(func() {
				rest, use := archive.Range{First: 1, Last: 1}, func(*archive.Record) { time.Sleep(time.Second) }
				reader := gateway.HistoryReader{Name: strconv.Itoa(caller)}
				if err := b.scanHistory(t.Context(), reader, &rest, true, use); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took != 51*time.Second {
			t.Errorf("the last of 11 steps of a second ended after %v, want 51s", took)
		}
	})
}

// All readers share one turn, so none of them may hold it while its name rests.
func TestReadingTheHistoryDoesNotRestWithTheCallersOtherReads(t *testing.T) {
	withHistory(t, func(t *testing.T, b served) {
		b.exec.do(func() {
			b.exec.keyed = true
			b.exec.queue.Charge(0, "proxy", time.Second.Microseconds())
			b.exec.queue.Charge(0, bulkLane("proxy"), time.Second.Microseconds())
			b.exec.askFor(0, "neighbour", 0, func() {})
		})
		synctest.Wait()
		ctx, began := api.WithCaller(t.Context(), "proxy"), time.Now()
		err := b.ReadHistory(ctx, gateway.HistoryReader{Name: "key"}, 1, 1, func([]byte) error { return nil })
		if waited := time.Since(began); err != nil || waited > 0 {
			t.Errorf("the call returned %v after %v, want it not to rest with the name's reads", err, waited)
		}
	})
}
