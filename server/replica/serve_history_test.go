package replica

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testport"
)

func TestEachReaderOfTheHistoryGetsOneSlot(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var h historyReaders
		enter := func(caller int) func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			leave, _ := h.enter(ctx, strconv.Itoa(caller))
			return leave
		}
		var leave func()
		for i := range maxHistoryReaders {
			if leave = enter(i); leave == nil || enter(i) != nil {
				t.Fatalf("caller %d did not get exactly one slot", i)
			}
		}
		if enter(maxHistoryReaders) != nil {
			t.Fatal("a caller got in although all slots were taken")
		}
		time.AfterFunc(time.Second, leave)
		if enter(maxHistoryReaders) == nil {
			t.Fatal("a waiting caller did not get the slot that became free")
		}
	})
}

func TestAllReadersOfTheHistoryShareAFifthOfTheTime(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		h, began := historyReaders{turn: make(chan struct{}, 1)}, time.Now()
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() {
				_ = h.step(t.Context(), func() (time.Duration, error) { time.Sleep(time.Second); return time.Second, nil })
			})
		}
		all.Wait()
		h.turn <- struct{}{}
		if took := time.Since(began); took != 50*time.Second {
			t.Errorf("10 seconds of work took %v, want 50s", took)
		}
	})
}
