//go:build !quick

package integration_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

const (
	accounts       = 1_000_000
	accountsAtOnce = 20_000
)

// A payer opens accounts without money, and moves money between them, so their balances always add up to 0.
type payer struct{}

func (payer) OrderedPrefixes() []string { return []string{""} }

func (payer) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	add := func(account int, amount int64) {
		key := fmt.Appendf(nil, "account/%07d", account)
		if old, exists := st.Get(key); exists {
			amount += int64(binary.BigEndian.Uint64(old))
		}
		st.Put(key, binary.BigEndian.AppendUint64(nil, uint64(amount)))
	}

	for _, op := range b.Ops {
		var from, to int
		if n, _ := fmt.Sscan(string(op.Data), &from, &to); n == 2 {
			add(from, -1)
			add(to, +1)
		} else {
			for i := range accountsAtOnce {
				add(from+i, 0)
			}
		}
		r.Add(nil)
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestAMillionEntriesAreCopiedBesideABusyWriter(t *testing.T) {
	longtest.Slow(t)
	settings := map[string]string{"durability": config.Memory, "history_bytes": "8388608", "view_change_timeout": "60"}
	cluster := replicatest.StartApp(t, func() statemachine.StateMachine { return payer{} },
		replicatest.Options{Keys: true, Settings: settings})
	writer := cluster.Client("writer")
	for first := 0; first < accounts; first += accountsAtOnce {
		if _, err := writer.Submit(deadline(t), fmt.Append(nil, first)); err != nil {
			t.Fatal(err)
		}
	}

	ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute)
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	for range 16 {
		writing.Go(func() {
			for ctx.Err() == nil {
				_, _ = writer.Submit(ctx, fmt.Append(nil, rand.N(accounts), rand.N(accounts))) // The copy is what is tested.
			}
		})
	}

	balances := make([]int64, accounts)
	seen := make([]bool, accounts)
	var total, count, puts, growth, marks int64
	before := liveHeap()
	for item, err := range cluster.AdminClient().Mirror(ctx, "account/", "") {
		if err != nil || (item.Kind == pbftclient.MirrorReset && puts > 0) {
			t.Fatalf("the copy breaks off after %d puts: %s %v", puts, item.Reason, err)
		}

		if item.Kind == pbftclient.MirrorPut {
			i, _ := strconv.Atoi(string(item.Key[len("account/"):]))
			balance := int64(binary.BigEndian.Uint64(item.Value))
			total += balance - balances[i]
			balances[i] = balance
			if !seen[i] {
				seen[i] = true
				count++
			}
			if puts++; puts%(accounts/4) == 0 {
				growth = max(growth, liveHeap()-before)
			}
		}

		if item.Kind == pbftclient.MirrorSynced {
			if total != 0 || count != accounts {
				t.Fatalf("at batch %d, the copy has %d accounts with a total of %d", item.Batch, count, total)
			}
			if marks++; marks == 20 {
				break
			}
		}
	}

	// The client and the four replicas share this process, and each replica may keep 32 MiB of overwritten values, and
	// 8 MiB of the writer's history.
	t.Logf("the copy took %d changes, and the heap grew by %d MiB", puts-accounts, growth>>20)
	if puts == accounts || growth > 4*(32+8)<<20 {
		t.Error("the writer was idle, or the heap grew too much")
	}

	stop()
	writing.Wait()
	checkCopyHoldsNoSnapshot(t, cluster.AdminClient())
}

// checkCopyHoldsNoSnapshot copies the accounts while nobody writes, so that all growth of the heap is the mirror's. A
// single snapshot would take about 30 MiB.
func checkCopyHoldsNoSnapshot(t *testing.T, c *pbftclient.Client) {
	var puts, growth int64
	before := liveHeap()
	for item, err := range c.Mirror(t.Context(), "account/", "") {
		if err != nil {
			t.Fatal(err)
		}
		if item.Kind == pbftclient.MirrorSynced {
			break
		}
		if puts++; puts%(accounts/4) == 0 {
			growth = max(growth, liveHeap()-before)
		}
	}

	t.Logf("without a writer, the heap grew by %d MiB", growth>>20)
	if puts < accounts || growth > 24<<20 {
		t.Errorf("the copy has %d items, or the heap grew too much", puts)
	}
}
