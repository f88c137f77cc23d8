//go:build !quick

package pbftkv_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A backlog is a number of writes that take much longer than a lock lasts.
type backlog struct {
	window       string
	link         testport.Link
	writes, size int
	locks        int
}

func (b backlog) run(t *testing.T) {
	cluster := start(t, true, "max_drift", "5", "client_window", b.window)
	store := pbftkv.New(cluster.Client("alice"))
	locks := make([]*pbftkv.Lock, b.locks)
	for i := range locks {
		var err error
		if locks[i], err = store.Lock(t.Context(), fmt.Sprint("lock", i), short); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 4 {
		testport.Shape(t, cluster.Addr(i), b.link)
	}

	// Every write depends on the first lock, so it fails if the release has overtaken it.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	held := []pbftkv.Condition{pbftkv.HasValue("lock0", []byte(locks[0].Token()))}
	put := pbftkv.Put{Key: "row", Value: bytes.Repeat([]byte("x"), b.size)}
	var writers sync.WaitGroup
	var first sync.Once
	began := time.Now()
	for range b.writes {
		writers.Go(func() {
			if _, err := store.Atomic(ctx, held, put); err != nil {
				first.Do(func() { t.Errorf("a write has run without the lock: %v", err) })
			}
		})
	}

	time.Sleep(shortest)
	for _, l := range locks {
		if !l.Held() {
			t.Fatalf("the holder's writes have cost it the lock: %v", context.Cause(l.Context()))
		}
	}

	// The rest of the backlog still outlasts the key, unless that is renewed while the release waits.
	for _, l := range locks {
		want(t, results(l.Unlock(t.Context())), nil)
	}
	writers.Wait()
	if took := time.Since(began); took < 2*shortest+time.Second {
		t.Errorf("the writes took only %v, which is no backlog", took)
	}
}

func TestRenewalsOvertakeWritesThatWaitForANumber(t *testing.T) {
	link := testport.Link{Delay: 500 * time.Millisecond}
	testport.Simulate(t, backlog{window: "64", link: link, writes: 2700, size: 1, locks: 10}.run)
}

func TestRenewalsOvertakeWritesThatWaitForTheLink(t *testing.T) {
	link := testport.Link{Delay: 10 * time.Millisecond, BytesPerSecond: 125_000}
	testport.Simulate(t, backlog{window: "1024", link: link, writes: 540, size: 10_000, locks: 1}.run)
}
