//go:build !quick

package pbftkv_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// An interrupted client lets somebody else write after each of its reads, and so between any two pages.
type interrupted struct {
	*pbftclient.Client
	write func()
}

func (c *interrupted) Read(ctx context.Context, op []byte) (pbftclient.Result, error) {
	r, err := c.Client.Read(ctx, op)
	c.write()
	if err != nil {
		return pbftclient.Result{}, err
	}
	return r, nil
}

const fillers = 1100

// startJob stores more than a page of keys, and returns a function that moves a job from one end of them to the other.
func startJob(t *testing.T, store *pbftkv.Store) (move func()) {
	atomically := func(steps ...pbftkv.Step) {
		if _, err := store.Atomic(t.Context(), nil, steps...); err != nil {
			t.Fatal(err)
		}
	}

	steps := []pbftkv.Step{pbftkv.Put{Key: "other"}, pbftkv.Put{Key: "q/a-job", Value: []byte("q/a-job")}}
	for i := range fillers {
		key := fmt.Sprintf("q/m%04d", i)
		steps = append(steps, pbftkv.Put{Key: key, Value: []byte(key)})
	}
	for some := range slices.Chunk(steps, 100) {
		atomically(some...)
	}

	from, to := "q/a-job", "q/z-job"
	return func() {
		atomically(pbftkv.Delete{Key: from}, pbftkv.Put{Key: to, Value: []byte(to)})
		from, to = to, from
	}
}

// wantOneJob lists the keys and the entries that startJob has stored.
func wantOneJob(t *testing.T, store *pbftkv.Store) {
	t.Helper()
	var keys, values []string
	for key, err := range store.Keys(t.Context(), "q/") {
		want(t, results(err), nil)
		keys = append(keys, key)
	}
	for entry, err := range store.Entries(t.Context(), "q/") {
		want(t, results(entry.Value, err), []byte(entry.Key), nil)
		values = append(values, string(entry.Value))
	}

	for _, list := range [][]string{keys, values} {
		jobs := strings.Count(strings.Join(list, " "), "job")
		if jobs != 1 || len(list) != fillers+1 || !slices.IsSorted(list) {
			t.Errorf("the list is a mixture: it has %d keys, and the job %d times", len(list), jobs)
		}
	}
}

func TestALongListShowsOneMoment(t *testing.T) {
	for _, keys := range []bool{false, true} {
		testport.Simulate(t, func(t *testing.T) {
			client := start(t, keys).Client("alice")
			move := startJob(t, pbftkv.New(client))

			wantOneJob(t, pbftkv.New(client))
			wantOneJob(t, pbftkv.New(&interrupted{Client: client, write: move}))
		})
	}
}

func TestALongListOfACustomApplicationNeedsAQuietMoment(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		client := replicatest.StartApp(t, newKV, replicatest.Options{Keys: true}).Client("alice")
		move := startJob(t, pbftkv.New(client))

		moves := 0
		wantOneJob(t, pbftkv.New(&interrupted{Client: client, write: func() {
			if moves++; moves <= 3 {
				move()
			}
		}}))

		busy := pbftkv.New(&interrupted{Client: client, write: move})
		var failure error
		for key, err := range busy.Keys(t.Context(), "q/") {
			want(t, results(key), "")
			failure = err
		}
		wantError(t, failure, "one moment")

		var short []string
		for key, err := range busy.Keys(t.Context(), "other") {
			short = append(short, results(key, err))
		}
		want(t, strings.Join(short, ""), "other", nil)
	})
}

func TestAWrapperMayDropTheResultOfARefusal(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		store := pbftkv.New(&interrupted{Client: start(t, true).Client("alice"), write: func() {}})
		want(t, results(store.Put(t.Context(), "k", []byte("v"))), nil)
		want(t, results(store.Get(t.Context(), "k")), []byte("v"), true, nil)
	})
}
