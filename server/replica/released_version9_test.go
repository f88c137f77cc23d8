package replica_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

var (
	// At this time, the locks and the counters of the samples have about 90 minutes left.
	afterVersion9Samples = time.Date(2027, 1, 4, 22, 0, 0, 0, time.UTC)

	countersSample = foundedSample{archive: "0.10-kv.tgz", resume: afterVersion9Samples}
	alarmsSample   = foundedSample{archive: "0.10-program.tgz", resume: afterVersion9Samples}
	resultsSample  = foundedSample{archive: "0.10-results.tgz", resume: afterVersion9Samples}

	bothRounds = []string{"saved", "logged"}
)

// runBothWays calls f with the sample's own cluster, and with one that was restored from its backup.
func (s foundedSample) runBothWays(t *testing.T, f func(c *foundedCluster)) {
	t.Run("data", func(t *testing.T) {
		s.run(t, func(c *foundedCluster) {
			c.start()
			f(c)
		})
	})
	t.Run("backup", func(t *testing.T) {
		s.run(t, func(c *foundedCluster) {
			c.restore()
			f(c)
		})
	})
}

func TestTheCountersQuotasAndLocksOfAReleaseAreKept(t *testing.T) {
	longtest.Slow(t)
	countersSample.runBothWays(t, func(c *foundedCluster) {
		admin := c.client("admin-0")
		c.checkLog(admin)
		c.checkExpiries(admin)
		c.compareSpaces(admin)

		c.checkCounters()
		c.checkHeldLocks(c.client("bob"))
	})
}

func TestTheCountersAndLocksOfAReleaseExpire(t *testing.T) {
	longtest.Slow(t)
	later := countersSample
	later.resume = later.resume.Add(2 * time.Hour)

	later.runBothWays(t, func(c *foundedCluster) {
		// The second add asked for a day, which must not have extended the two hours of the first.
		alice := c.client("alice")
		testport.Until(c.t, "the counters have expired", func() bool {
			got, err := alice.Read(c.ctx, []byte("list shop/"))
			c.must(err)
			return !bytes.Contains(got.Value, []byte("/limit")) && !bytes.Contains(got.Value, []byte("/step"))
		})
		for _, round := range bothRounds {
			c.expectResult(alice, "get shop/"+round+"/total", "2")
		}

		for _, old := range c.releasedLocks() {
			c.expectNextHolder(pbftkv.New(alice), old)
		}
	})
}

func TestTheGroupedWritesOfAReleaseKeepTheirReceiptsAndKeys(t *testing.T) {
	longtest.Slow(t)
	countersSample.run(t, func(c *foundedCluster) {
		for _, id := range []string{"alice/python", "bob/node"} {
			if !slices.ContainsFunc(c.loggedBatches(), func(b *message.Batch) bool { return groupsWritesOf(b, id) }) {
				c.t.Errorf("the sample's log has no group with several writes of %s", id)
			}
		}

		c.start()
		c.checkReceipt()
		if result, want := c.postSigned(), `{"status":"OK","value":"1"}`; result != want {
			c.t.Errorf("the request that the release has signed has the result %q, want %q", result, want)
		}

		for library, name := range map[string]string{"python": "alice", "node": "bob"} {
			client := c.client(name)
			for _, round := range bothRounds {
				key := "shop/" + round + "/" + library
				add := fmt.Sprintf(`{"op":"add","key":%q,"amount":1}`, key)
				c.expectRepeat(client, round+"-"+library+"-3", add, `{"status":"OK","value":`)
				c.expectResult(client, "get "+key, "8")
			}
		}
	})
}

// The replicas execute both full batches again, and diverge from the release's checkpoint if any result has changed.
func TestTheFullBatchesOfAReleaseStillGiveSmallResults(t *testing.T) {
	longtest.Slow(t)
	resultsSample.run(t, func(c *foundedCluster) {
		if !slices.ContainsFunc(c.loggedBatches(), ordersARead) {
			c.t.Error("the sample's log has no ordered read")
		}
		c.start()
	})
}

func TestTheTimersOfAReleasedProgramStillCountTowardsItsQuotas(t *testing.T) {
	longtest.Slow(t)
	alarmsSample.runBothWays(t, func(c *foundedCluster) {
		admin := c.client("admin-0")
		c.checkLog(admin)
		c.compareSpaces(admin)

		alice := c.client("alice")
		c.expectResult(alice, "timers", `["saved/a","logged/a"]`)
		for _, round := range bothRounds {
			c.expectResult(alice, "set "+round+"/c", "ERROR the quota of the key's space is used up")
		}
	})
}

func TestAfterAPauseAReleaseKeptOnlyTheKeysOfNamesWithRoom(t *testing.T) {
	longtest.Slow(t)
	soon := alarmsSample
	soon.resume = time.Date(2027, 1, 4, 21, 35, 0, 0, time.UTC) // The reprieve of both rounds is still running.

	soon.runBothWays(t, func(c *foundedCluster) {
		for _, quiet := range []string{"bob", "dave"} {
			c.expectRepeat(c.client(quiet), "first", "count "+quiet, "1")
		}

		for _, busy := range []string{"alice", "carol"} {
			// The name's share may be too full for this write, but the key must not belong to the old one any more.
			_, err := c.client(busy).SubmitOnce(c.ctx, "first", []byte("timers"))
			if errors.Is(err, pbftclient.ErrKeyReused) {
				c.t.Errorf("the first key of %s is still known, although the release had forgotten it", busy)
			}
		}
	})
}

func groupsWritesOf(b *message.Batch, client string) bool {
	return slices.ContainsFunc(b.Groups, func(g request.GroupView) bool {
		return string(g.Client) == client && g.Count > 1
	})
}

// compareSpaces compares the spaces, and the bytes that they use, with those that the release printed.
func (c *foundedCluster) compareSpaces(admin *pbftclient.Client) {
	var recorded []pbftclient.SpaceInfo
	c.must(json.Unmarshal(c.read("spaces.json"), &recorded))
	spaces, err := admin.Spaces(c.ctx)
	c.must(err)
	if len(spaces) < 2 || fmt.Sprint(spaces) != fmt.Sprint(recorded) {
		c.t.Errorf("the spaces are %+v, but the release had %+v", spaces, recorded)
	}
}

// checkCounters checks that the limiters are still exhausted, and the small spaces still full.
func (c *foundedCluster) checkCounters() {
	const (
		visit   = `{"op":"add","key":"shop/%s/limit","amount":-1,"min":-2,"ttl_seconds":7200}`
		another = `{"op":"put","key":"%s/c","value":"x","ttl_seconds":7200}`
	)

	alice := c.client("alice")
	for _, round := range bothRounds {
		c.expectRepeat(alice, round+"-visit", fmt.Sprintf(visit, round), `{"status":"OK","value":"-1"}`)
		c.expectResult(alice, fmt.Sprintf(visit, round), `{"status":"BELOW_MIN"}`)
		c.expectResult(alice, "get shop/"+round+"/brief", "NOT_FOUND")
		c.expectResult(alice, fmt.Sprintf(another, round), "ERROR the quota of the key's space is used up")
	}
}

// A releasedLock is a lock whose holder ran the release, and was killed.
type releasedLock struct {
	Key, Token string
	Fence      int64
}

func (c *foundedCluster) releasedLocks() (locks []releasedLock) {
	for line := range bytes.Lines(c.read("locks.json")) {
		var lock releasedLock
		c.must(json.Unmarshal(line, &lock))
		locks = append(locks, lock)
	}
	if len(locks) == 0 {
		c.t.Fatal("locks.json is empty")
	}
	return locks
}

// checkHeldLocks checks that each lock keeps today's waiters out until its token releases it.
// The client has the name that the holders had.
func (c *foundedCluster) checkHeldLocks(holder *pbftclient.Client) {
	store := pbftkv.New(holder)
	for _, old := range c.releasedLocks() {
		if _, err := store.TryLock(c.ctx, old.Key, pbftkv.LockOptions{}); !errors.Is(err, pbftkv.ErrLocked) {
			c.t.Fatalf("trying to take %s gives %v, want ErrLocked", old.Key, err)
		}

		isHeld := []pbftkv.Condition{pbftkv.HasValue(old.Key, []byte(old.Token))}
		_, err := store.Atomic(c.ctx, isHeld, pbftkv.Delete{Key: old.Key})
		c.must(err)
		c.expectNextHolder(store, old)
	}
}

// floor returns the number from which a lock counts after a restore, or 0 if there was none or the rules are too old.
func (c *foundedCluster) floor() int64 {
	status, err := c.admin().WaitHealthy(c.ctx)
	c.must(err)
	if !c.restored || status.Replicas[0].Claim.GetRulesVersion() < rules.KVFloorSince {
		return 0
	}
	return rules.FloorAt(c.restoredAt.UnixMicro())
}

func (c *foundedCluster) expectNextHolder(store *pbftkv.Store, old releasedLock) {
	lock, err := store.Lock(c.ctx, old.Key, pbftkv.LockOptions{})
	c.must(err)
	if last := max(old.Fence, c.floor()); lock.Fence() != last+1 {
		c.t.Errorf("the next holder of %s has the fencing number %d, want %d", old.Key, lock.Fence(), last+1)
	}
	c.must(lock.Unlock(c.ctx))
}
