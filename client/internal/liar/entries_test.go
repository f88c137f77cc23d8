//go:build !quick

package liar_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/liar"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// tallyProgram counts its operations, and writes the count to four entries, so that any page gives away its age.
const tallyProgram = `
def apply(op):
    count = str(int(pbft.get("count", "0")) + 1)
    pbft.put("count", count)
    for i in range(4):
        pbft.put("in/%d" % i, "%d:%s" % (i, count))
    return count
`

// pageLimit is the limit of the pages that are read.
const pageLimit = 3

// An entryReader makes a client's direct reads, and returns their results as text.
type entryReader interface {
	// get returns "" if the key is absent.
	get(ctx context.Context, key string) (string, error)
	// page returns the values of the first entries, and the word "more" if others follow.
	page(ctx context.Context, prefix string) (string, error)
	// list returns the keys.
	list(ctx context.Context, prefix string) (string, error)
}

func TestALiarCannotFalsifyAProgramsEntriesForTheGoClient(t *testing.T) {
	longtest.Slow(t)
	eachSeed(t, func(t *testing.T, seed uint64) {
		testport.Simulate(t, func(t *testing.T) {
			x := newTrial(t, seed, "program", goDistance)
			x.patience = time.Minute
			x.allowance = heapBound / 4
			x.lag(time.Duration(x.random("client").IntN(5)) * 20 * time.Millisecond)
			x.readEntries(8, func(id string) (entryReader, func()) {
				p := x.launchGo(x.config, id, false)
				return p.store().(goStore), p.close
			})
		})
	})
}

// readEntries has several clients read, one after the other, while the entries change. A client soon avoids a replica
// that it has caught lying, so each new one gives the liar another chance.
func (x *trial) readEntries(clients int, launch func(id string) (_ entryReader, stop func())) {
	defer x.cancel()
	x.administer(func(ctx context.Context, admin *pbftclient.Client) {
		plan, err := admin.PlanProgram(ctx, tallyProgram)
		x.check(err)
		_, err = admin.Apply(ctx, plan)
		x.check(err)
	})

	var answered atomic.Int64
	for i := range clients {
		x.round.Store(fmt.Sprint("client ", i))
		x.liar.Allow(x.allowance)
		reader, stop := launch(fmt.Sprint(user, "/reader-", i))

		x.callDirectly(user+"/writer", x.userKey, func(_ context.Context, writer *pbftclient.Client) {
			write := func(ctx context.Context) error {
				x.writes.Add(1)
				r, err := writer.Submit(ctx, []byte("count"))
				count, _ := strconv.ParseInt(string(r.Value), 10, 64)
				answered.Store(count)
				return err
			}

			x.step("a write", write)
			for range 3 {
				least := answered.Load()
				var calling sync.WaitGroup
				calling.Go(func() { x.step("a write", write) })
				x.readAllWays(&calling, reader, least)
				calling.Wait()
			}
		})
		stop()
	}

	told := x.liar.Told()
	x.t.Logf("these lies: %v", told)
	if liar.OnlyMispages(x.seed) && told[liar.Mispage] == 0 {
		x.t.Error("the liar has told no lie about a page")
	}
}

// readAllWays starts one read of each kind. Each must show a count of at least the given one.
func (x *trial) readAllWays(calling *sync.WaitGroup, r entryReader, least int64) {
	for _, read := range []struct {
		call      func(context.Context, string) (string, error)
		key, want string // An N in want stands for the count.
	}{
		{call: r.get, key: "in/0", want: "0:N"},
		{call: r.get, key: "in/3", want: "3:N"},
		{call: r.get, key: "in/", want: ""},
		{call: r.page, key: "in/", want: "0:N 1:N 2:N more"},
		{call: r.list, key: "in/", want: "in/0 in/1 in/2 in/3"},
	} {
		calling.Go(func() {
			x.step("a read of "+read.key, func(ctx context.Context) error {
				got, err := read.call(ctx, read.key)
				if err != nil {
					return err
				}

				for count := least; count <= x.writes.Load(); count++ {
					if got == strings.ReplaceAll(read.want, "N", fmt.Sprint(count)) {
						return nil
					}
				}
				return falsehood("got %q, want %q with a count of at least %d", got, read.want, least)
			})
		})
	}
}

func (s goStore) page(ctx context.Context, prefix string) (string, error) {
	page, more, err := s.Page(ctx, prefix, pbftkv.PageOptions{Limit: pageLimit, Values: true})
	var words []string
	for _, entry := range page {
		words = append(words, string(entry.Value))
	}
	if more {
		words = append(words, "more")
	}
	return strings.Join(words, " "), err
}

func (s goStore) list(ctx context.Context, prefix string) (string, error) {
	var keys []string
	for key, err := range s.Keys(ctx, prefix) {
		if err != nil {
			return "", err
		}
		keys = append(keys, key)
	}
	return strings.Join(keys, " "), nil
}
