package replica_test

import (
	"bytes"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/internal/seals"
	"github.com/pbft-go/pbft/server/replica"
)

var (
	// atomicSample resumes about half an hour after it was made, when its locks have 90 minutes left.
	atomicSample = foundedSample{archive: "0.9-kv.tgz", resume: time.Date(2027, 1, 4, 10, 0, 0, 0, time.UTC)}

	// finalAccounts is the last state of that sample.
	finalAccounts = map[string]string{
		"shop/saved/ann": "70", "shop/saved/bob": "30", "shop/saved/kept": "second", "shop/saved/lock": "held",
		"shop/logged/ann": "70", "shop/logged/bob": "30", "shop/logged/kept": "second", "shop/logged/lock": "held",
		"shop/last": "write",
	}
)

func TestTheIdempotencyKeysOfAReleaseSurviveTheRaisingOfTheRules(t *testing.T) {
	longtest.Slow(t)
	keysSample.run(t, func(c *foundedCluster) {
		c.start()

		admin := c.client("admin-0")
		raise := pbftclient.SetValues(config.Value{Name: rules.RulesVersionName, Value: "8"})
		plan, err := admin.PlanEdit(c.ctx, raise, false)
		c.must(err)
		effect, err := admin.Apply(c.ctx, plan)
		if err != nil || effect.Epoch == 0 {
			c.t.Fatalf("the change has the effect %+v and the error %v, want a new epoch", effect, err)
		}

		c.must(admin.AwaitEpoch(c.ctx, effect.Epoch))
		c.checkIdempotencyKeys()
	})
}

func TestAReleasedClusterKeepsItsAtomicOperationsAndRetentions(t *testing.T) {
	longtest.Slow(t)
	atomicSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkReceipt()

		want := `{"status":"OK","value":"1"}`
		if result := c.postSigned(); result != want {
			c.t.Errorf("the request that the release has signed has the result %q, want %q", result, want)
		}

		c.checkAccounts()
	})
}

func TestAReleasedBackupKeepsItsAtomicOperationsAndRetentions(t *testing.T) {
	longtest.Slow(t)
	atomicSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkAccounts()
	})
}

func TestTheKeysOfAReleaseExpireUnlessTheirExpiryWasCancelled(t *testing.T) {
	longtest.Slow(t)
	later := atomicSample
	later.resume = later.resume.Add(2 * time.Hour)

	for _, begin := range []func(*foundedCluster){func(c *foundedCluster) { c.start() }, (*foundedCluster).restore} {
		later.run(t, func(c *foundedCluster) {
			begin(c)

			alice := c.client("alice")
			testport.Until(c.t, "both locks have expired", func() bool {
				got, err := alice.Read(c.ctx, []byte("list shop/"))
				c.must(err)
				return !bytes.Contains(got.Value, []byte("/lock"))
			})
			c.expectResult(alice, "get shop/saved/kept", "second")
			c.expectResult(alice, "get shop/logged/kept", "second")
		})
	}
}

func TestTheMarksOfAReleaseAreContinuedThroughExpiries(t *testing.T) {
	longtest.Slow(t)
	atomicSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkCursors()
		for _, file := range []string{"mirror-saved.json", "mirror-logged.json"} {
			c.expectMirror(file, "", finalAccounts)
		}

		// Nothing has changed under this prefix since its copy was made.
		_, mark := c.releasedCopy("mirror-prefix.json")
		for item, err := range c.client("alice").Mirror(c.ctx, "shop/saved/", mark) {
			c.must(err)
			if item.Kind != pbftclient.MirrorSynced {
				c.t.Errorf("the mirror of a quiet prefix continues with %+v, want only a new mark", item)
			}
			break
		}
	})
}

// Dump does not audit, so it can know of the forgery only from the inventory.
func TestABatchThatAReleaseHasWithdrawnStaysWithdrawn(t *testing.T) {
	skipIfShort(t)
	data := unpack(t, filepath.Join("testdata", "released", "0.9-withdrawn.tgz"))

	var history strings.Builder
	missing, err := replica.Dump(filepath.Join(data, "0"), &history)
	if err != nil || len(missing) != 1 || missing[0].First != 1 || missing[0].Last != 1 {
		t.Errorf("the dump lacks the batches %v, with the error %v, want only batch 1", missing, err)
	}
	if got := history.String(); strings.Contains(got, "put debt") || !strings.Contains(got, "put colour green") {
		t.Errorf("the history is %s, want the colour without the debt", got)
	}
}

func TestTheSealsThatAReleaseHasNotedAreRead(t *testing.T) {
	longtest.Slow(t)
	root := filepath.Dir(unpack(t, filepath.Join("testdata", "released", "0.9-recovery.tgz")))

	want := []seals.Seal{{Era: 0x702ec815_00000002, Last: 128, Kept: 2}}
	if got := seals.Read(filepath.Join(root, "sealed", "data", "0")); !slices.Equal(got, want) {
		t.Errorf("the host has carried out the seals %+v, want %+v", got, want)
	}
}

// checkAccounts checks the feeds and the retentions, and repeats some writes of both rounds.
func (c *foundedCluster) checkAccounts() {
	admin := c.client("admin-0")
	c.checkLog(admin)
	c.checkExpiries(admin)

	alice := c.client("alice")
	bob := c.client("bob")
	ownRetention := string(idempotency.RetentionOp{}.Bytes())
	c.expectResult(alice, ownRetention, "retention own=43200 cluster=86400 changes=1")
	c.expectResult(bob, ownRetention, "retention own=5400 cluster=86400 changes=1")

	const (
		deposit = `{"op":"add","key":"shop/%s/ann","amount":100}`
		list    = `{"op":"list","prefix":"shop/%s/","values":true}`
		lock    = `{"op":"atomic","conditions":[{"key":"shop/%[1]s/lock","exists":false}],` +
			`"steps":[{"op":"put","key":"shop/%[1]s/lock","value":"held","ttl_seconds":7200}]}`
	)
	for _, round := range []string{"saved", "logged"} {
		c.expectRepeat(alice, round+"-deposit", fmt.Sprintf(deposit, round), `{"status":"OK","value":"100"}`)
		c.expectRepeat(alice, round+"-long", fmt.Sprintf(list, round), `{"status":"OK","keys":["shop/`+round)
		c.expectRepeat(bob, round+"-lock", fmt.Sprintf(lock, round), `{"status":"OK","values":[null]}`)
		c.expectRepeat(bob, round+"-late", fmt.Sprintf(lock, round), `{"status":"MISMATCH","condition":0}`)
	}

	for key, value := range finalAccounts {
		c.expectResult(alice, "get "+key, value)
	}
}

// checkExpiries checks that followers get the events that the release reported.
func (c *foundedCluster) checkExpiries(client *pbftclient.Client) {
	next, stop := iter.Pull2(client.ResumeTopic(c.ctx, "expired", ""))
	defer stop()

	c.expectFeed("events.json", func() feedLine {
		e, err, _ := next()
		c.must(err)
		return feedLine{Position: e.Position.String(), Time: e.Time.UTC(), Topic: e.Topic, Data: e.Data}
	})
}
