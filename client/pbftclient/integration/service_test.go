//go:build !quick

package integration_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

const addOne = `{"op":"add","key":"n","amount":1}`

// A shop is a store with the client "shop", whose processes share a key unless clients have none.
type shop struct {
	*replicatest.Cluster
	t   *testing.T
	key ed25519.PrivateKey
}

func withShop(t *testing.T, ids uint32, test func(*testing.T, shop)) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		settings := fmt.Sprint("state_machine: kv\nrules_version: ", rules.Latest)
		if ids == 0 {
			test(t, shop{Cluster: replicatest.Start(t, 4, settings), t: t})
			return
		}

		s := shop{Cluster: replicatest.StartSigned(t, 4, settings), t: t}
		_, s.key, _ = ed25519.GenerateKey(nil)
		s.allow(ids)
		test(t, s)
	})
}

func (s shop) allow(ids uint32) {
	public := [32]byte(s.key.Public().(ed25519.PublicKey))
	grant := pbftclient.Grant{Name: "shop", Key: public, IDs: ids, Rights: pbftclient.RightSubmit}
	_, err := s.AdminClient().Grant(deadline(s.t), grant)
	check(s.t, err)
}

// process starts a process of the service, or a program that keeps to the ids that it names.
func (s shop) process(isService bool) *pbftclient.Client {
	o := pbftclient.FromConfig(s.Config)
	o.Key = s.key
	o.ClientID = "shop"
	o.Service = isService
	k, err := pbftclient.New(o)
	check(s.t, err)
	s.t.Cleanup(func() { _ = k.Close() })
	return k
}

func (s shop) add(k *pbftclient.Client) pbftclient.Result {
	s.t.Helper()
	r, err := k.Submit(deadline(s.t), []byte(addOne))
	check(s.t, err)
	return r
}

// intrude has another program use a number under the id of a result, at the given distance after it.
func (s shop) intrude(r pbftclient.Result, distance uint64) {
	other := s.process(false)
	defer other.Close()
	_, err := session(s.t, other, r.Client).SubmitNumber(deadline(s.t), r.Number+distance, []byte("put other x"))
	check(s.t, err)
}

func (s shop) wantCount(want int) {
	s.t.Helper()
	time.Sleep(time.Minute) // A request that was sent twice has time to be executed.
	value, _, err := pbftkv.New(s.process(false)).Get(deadline(s.t), "n")
	if err != nil || string(value) != fmt.Sprint(want) {
		s.t.Errorf("the writes were executed %s times, want %d; error: %v", value, want, err)
	}
}

// writeAtOnce has several processes write from several goroutines each, and returns the ids that they have used.
func (s shop) writeAtOnce(processes int) []string {
	const callers, rounds = 8, 3
	var mu sync.Mutex
	used := map[string]bool{}
	var all sync.WaitGroup
	for p := range processes {
		k := s.process(true)
		defer k.Close()
		for caller := range callers {
			all.Go(func() {
				for round := range rounds {
					plain := s.add(k)
					keyed, err := k.SubmitOnce(deadline(s.t), fmt.Sprint(time.Now(), p, caller, round), []byte(addOne))
					check(s.t, err)

					mu.Lock()
					used[plain.Client], used[keyed.Client] = true, true
					mu.Unlock()
				}
			})
		}
	}

	all.Wait()
	return slices.Sorted(maps.Keys(used))
}

func TestTheProcessesOfAServiceTakeOneIDEachAndTheirSuccessorsTheSameOnes(t *testing.T) {
	withShop(t, 16, func(t *testing.T, s shop) {
		for range 2 {
			want := []string{"shop/go-0", "shop/go-1", "shop/go-2", "shop/go-3", "shop/go-4", "shop/go-5"}
			if got := s.writeAtOnce(6); !slices.Equal(got, want) {
				t.Errorf("the processes have used %v, want %v", got, want)
			}
			time.Sleep(time.Second)
		}
		s.wantCount(2 * 6 * 48)
	})
}

func TestProcessesThatStartTogetherLeaveHalfOfTheIDsFree(t *testing.T) {
	withShop(t, 8, func(t *testing.T, s shop) {
		// These have claimed their ids, but their first writes have yet to be executed.
		for range 4 {
			_, _, err := s.process(true).Claim(deadline(t), "shop/go-")
			check(t, err)
		}

		if got := s.add(s.process(true)).Client; got != "shop" {
			t.Errorf("the fifth process has used %s, want the name, because the others need 4 of its 8 ids", got)
		}
	})
}

func TestProcessesShareTheNameWhileItIsShortOfIDs(t *testing.T) {
	withShop(t, 1, func(t *testing.T, s shop) {
		if got := s.writeAtOnce(4); !slices.Equal(got, []string{"shop"}) {
			t.Errorf("the processes have used %v, want only the name", got)
		}
		s.wantCount(4 * 48)

		k := s.process(true)
		s.add(k)
		s.allow(16)
		time.Sleep(2 * time.Minute)
		s.add(k)
		time.Sleep(time.Second)
		if got := s.add(k).Client; got != "shop/go-0" {
			t.Errorf("after the quota was raised, the process has used %s, want an id of its own", got)
		}
	})
}

func TestAWriteMovesToAnotherIDOnceItsNumberIsKnownToBeLost(t *testing.T) {
	withShop(t, 16, func(t *testing.T, s shop) {
		k := s.process(true)
		for _, distance := range []uint64{1, 1 << 20} { // The next number is used, or else closed.
			s.intrude(s.add(k), distance)
			s.intrude(s.add(k), distance)
			r, err := k.SubmitOnce(deadline(t), fmt.Sprint(distance), []byte(addOne))
			check(t, err)

			receipt, err := session(t, s.process(false), r.Client).Receipt(deadline(t), r.Number)
			if err != nil || string(receipt.GetOp()) != addOne {
				t.Errorf("the result does not name its request: got the receipt %v and the error %v", receipt, err)
			}
		}
		s.wantCount(6)
	})
}

// Without keys, the replicas cannot tell whether a closed number has executed a request.
func TestAWriteWhoseNumberHasExpiredDoesNotMove(t *testing.T) {
	withShop(t, 0, func(t *testing.T, s shop) {
		k := s.process(true)
		s.intrude(s.add(k), 1<<20)
		if _, err := k.Submit(deadline(t), []byte(addOne)); !errors.Is(err, pbftclient.ErrExpired) {
			t.Errorf("a write that may have been executed was sent again, or failed with %v", err)
		}

		s.add(k)
		s.wantCount(2)
	})
}

func TestAWriteThatHasTimedOutDoesNotMove(t *testing.T) {
	withShop(t, 16, func(t *testing.T, s shop) {
		k := s.process(true)
		s.add(k)
		testport.Spread(t, s.Config.Nodes, 200*time.Millisecond)

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := k.Submit(ctx, []byte(addOne))
		unknown, ok := errors.AsType[*pbftclient.UnknownError](err)
		if !ok {
			t.Fatalf("a write that may be executed was sent again, or failed with %v", err)
		}

		_, err = session(t, s.process(false), unknown.Client).Send(deadline(t), unknown.ID(), []byte(addOne))
		check(t, err)
		s.wantCount(2)
	})
}

// A faulty replica could keep such a write until the quota has room.
func TestAWriteThatIsRefusedForTheQuotaDoesNotMove(t *testing.T) {
	withShop(t, 3, func(t *testing.T, s shop) {
		// The process claims an id, but does not use it before others have taken the whole quota.
		k := s.process(true)
		if _, err := k.Submit(deadline(t), make([]byte, 2<<20)); err == nil {
			t.Fatal("an operation beyond the limit was executed")
		}
		for i := range 2 { // The name itself is the third.
			s.intrude(pbftclient.Result{Client: fmt.Sprint("shop/job-", i)}, 1)
		}

		if _, err := k.Submit(deadline(t), []byte(addOne)); !errors.As(err, new(*pbftclient.RefusedError)) {
			t.Errorf("a write that a replica may have kept was sent again, or failed with %v", err)
		}
		if got := s.add(k).Client; got != "shop" {
			t.Errorf("the next write has used %s, want the name", got)
		}
		s.wantCount(1)
	})
}

func TestAWriteWhoseIDIsAnnouncedDoesNotMove(t *testing.T) {
	withShop(t, 16, func(t *testing.T, s shop) {
		k := s.process(true)
		s.intrude(s.add(k), 1)

		_, err := private.Of(k).SubmitAnnounced(deadline(t), []byte(addOne), func(privateapi.RequestID) {})
		if !errors.Is(err, pbftclient.ErrNumberReused) {
			t.Errorf("a write was sent under an id that its caller does not know, or failed with %v", err)
		}
		s.wantCount(1)
	})
}

func TestCallersWithShortDeadlinesGetAnIDAtADistance(t *testing.T) {
	withShop(t, 16, func(t *testing.T, s shop) {
		testport.Spread(t, s.Config.Nodes, 20*time.Millisecond)
		for range 3 {
			s.add(s.process(true))
		}

		// The search passes three ids, and takes longer than any of these calls.
		k := s.process(true)
		var err error
		for range 50 {
			ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
			_, err = k.SubmitOnce(ctx, "first", []byte(addOne))
			cancel()
		}
		check(t, err)
	})
}

func TestOpenSaysWhatIsMissing(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "pbft.yaml")
	check(t, os.WriteFile(file, []byte("nodes: [{host: localhost, port: 1}]\n"), 0o600))

	k, err := pbftclient.Open(file, "")
	check(t, err)
	check(t, k.Close())

	for want, paths := range map[string][2]string{
		"other.yaml": {filepath.Join(dir, "other.yaml"), ""},
		"shop.pem":   {file, filepath.Join(dir, "shop.pem")},
	} {
		if _, err := pbftclient.Open(paths[0], paths[1]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error that names %s", err, want)
		}
	}
}
