package replica_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	afterVersion7Samples = time.Date(2027, 1, 3, 4, 0, 0, 0, time.UTC)

	keysSample      = foundedSample{archive: "0.8-kv.tgz", resume: afterVersion7Samples}
	language2Sample = foundedSample{archive: "0.8-program.tgz", resume: afterVersion7Samples}

	// finalShop and finalTills are the last states of those samples.
	finalShop = map[string]string{
		"shop/saved/bob": "green", "shop/saved/colour": "yellow", "shop/saved/count": "one",
		"shop/logged/bob": "green", "shop/logged/colour": "yellow", "shop/logged/count": "one",
		"shop/last": "write",
	}
	finalTills = map[string]string{"till/north": "1001", "till/west": "10"}
)

func TestAReleasedClusterKeepsItsIdempotencyKeys(t *testing.T) {
	longtest.Slow(t)
	keysSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkReceipt()
		c.checkIdempotencyKeys()
	})
}

func TestAReleasedBackupKeepsItsIdempotencyKeys(t *testing.T) {
	longtest.Slow(t)
	keysSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkIdempotencyKeys()
	})
}

func TestAKeyedRequestThatAReleaseSignedIsExecutedOnce(t *testing.T) {
	longtest.Slow(t)
	keysSample.run(t, func(c *foundedCluster) {
		c.start()
		if result := c.postSigned(); result != "OK" {
			c.t.Errorf("the request has the result %q, want OK", result)
		}
		c.expectRepeat(c.client("alice"), "unsent", "put shop/unsent sent", "OK")
	})
}

func TestTheMarksAndCursorsOfAReleaseAreContinued(t *testing.T) {
	longtest.Slow(t)
	keysSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkCursors()
		for _, file := range []string{"mirror-saved.json", "mirror-logged.json"} {
			c.expectMirror(file, "", finalShop)
		}
	})
}

func TestTheMarkOfAReleaseLeadsToAFreshCopyAfterARestore(t *testing.T) {
	longtest.Slow(t)
	keysSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.expectMirror("mirror-saved.json", "other_cluster", finalShop)
	})
}

func TestAReleasedClusterKeepsVersion2OfTheLanguageAndItsChanges(t *testing.T) {
	longtest.Slow(t)
	language2Sample.run(t, func(c *foundedCluster) {
		if !slices.ContainsFunc(c.loggedBatches(), ordersARead) {
			c.t.Error("the sample's log has no ordered read")
		}

		// The first mark is older than the saved state, so it needs changes that the release has stored.
		c.start()
		for _, file := range []string{"mirror-saved.json", "mirror-logged.json"} {
			c.expectMirror(file, "", finalTills)
		}

		c.checkReceipt()
		c.checkReadReceipt()
		c.checkTills()
	})
}

func TestAReleasedBackupKeepsVersion2OfTheLanguage(t *testing.T) {
	longtest.Slow(t)
	language2Sample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkTills()
	})
}

// The samples resume within the week for which their files have a permission, and the second has a guarded id.
func TestTheDatedFileOfAReleaseFoundsNothing(t *testing.T) {
	longtest.Slow(t)
	rebuild := func(c *foundedCluster) {
		c.must(os.RemoveAll(filepath.Join(c.dir, "data")))
		c.serve(c.load("pbft.yaml"), c.keyFiles())

		ctx, cancel := context.WithTimeout(c.ctx, 30*time.Second)
		defer cancel()
		if _, err := c.client("admin-0").WaitHealthy(ctx); err == nil {
			c.t.Error("the rebuilt hosts have founded the cluster again")
		}
	}
	keysSample.run(t, rebuild)
	atomicSample.run(t, rebuild)
}

func ordersARead(b *message.Batch) bool {
	return slices.ContainsFunc(b.Groups, func(g request.GroupView) bool { return request.HasRead(&g) })
}

// expectRepeat sends a write that the release has executed, and checks how its first result begins.
func (c *foundedCluster) expectRepeat(client *pbftclient.Client, key, op, want string) {
	c.t.Helper()
	got, err := client.SubmitOnce(c.ctx, key, []byte(op))
	c.must(err)
	if !got.Repeated || !strings.HasPrefix(string(got.Value), want) {
		c.t.Errorf("the key %s gives %q with Repeated = %t, want a repeat of %q", key, got.Value, got.Repeated, want)
	}
}

// checkIdempotencyKeys repeats the writes of both rounds. The text that two of them have read has been deleted since.
func (c *foundedCluster) checkIdempotencyKeys() {
	c.checkLog(c.client("admin-0"))

	alice := c.client("alice")
	bob := c.client("bob")
	for _, round := range []string{"saved", "logged"} {
		put := func(key, value string) string { return fmt.Sprintf("put %s %s", key, value) }
		c.expectRepeat(alice, round+"-short", put("shop/"+round+"/count", "one"), "OK")
		c.expectRepeat(alice, round+"-long", "get shop/"+round+"/text", "a value that is longer than what a record")

		// Each name has keys of its own, and these belong to other operations.
		for _, client := range []*pbftclient.Client{alice, bob} {
			_, err := client.SubmitOnce(c.ctx, round+"-put", []byte(put("shop/other", "value")))
			if !errors.Is(err, pbftclient.ErrKeyReused) {
				c.t.Errorf("another write with the key %s-put gives %v, want ErrKeyReused", round, err)
			}
		}
	}

	got, err := bob.SubmitOnce(c.ctx, "saved-short", []byte("put shop/other value"))
	if err != nil || got.Repeated {
		c.t.Errorf("a key that only alice has used gives bob %+v and %v, want a first execution", got, err)
	}
}

// checkCursors resumes the log after each entry that the release has printed, except for the last.
func (c *foundedCluster) checkCursors() {
	admin := c.client("admin-0")
	resume := ""
	for text := range bytes.Lines(c.read("log.json")) {
		var line struct{ Position, Resume string }
		c.must(json.Unmarshal(text, &line))

		for entry, err := range admin.ResumeLog(c.ctx, resume) {
			c.must(err)
			if entry.Position.String() != line.Position {
				c.t.Errorf("the feed resumes from %q at %v, want %s", resume, entry.Position, line.Position)
			}
			break
		}
		resume = line.Resume
	}
}

// releasedCopy returns the entries and the mark that "pbft mirror" has printed to a file.
func (c *foundedCluster) releasedCopy(file string) (entries map[string]string, mark string) {
	entries = map[string]string{}
	for text := range bytes.Lines(c.read(file)) {
		var line struct{ Type, Key, Value, Mark string }
		c.must(json.Unmarshal(text, &line))
		if line.Type == "put" {
			entries[line.Key] = line.Value
		}
		mark = line.Mark
	}
	return entries, mark
}

// expectMirror continues a copy that the release has made. wantReset is empty unless the copy must begin afresh.
func (c *foundedCluster) expectMirror(file, wantReset string, want map[string]string) {
	c.t.Helper()
	entries, mark := c.releasedCopy(file)
	reset := ""

	for item, err := range c.client("alice").Mirror(c.ctx, "", mark) {
		c.must(err)
		switch item.Kind {
		case pbftclient.MirrorReset:
			clear(entries)
			reset = item.Reason
		case pbftclient.MirrorPut:
			entries[string(item.Key)] = string(item.Value)
		case pbftclient.MirrorDelete:
			delete(entries, string(item.Key))
		case pbftclient.MirrorSynced:
			if reset != wantReset || !maps.Equal(entries, want) {
				c.t.Errorf("%s leads to %v with the reset %q, want %v with %q", file, entries, reset, want, wantReset)
			}
			return
		}
	}
}

func (c *foundedCluster) checkReadReceipt() {
	receipt, err := pbftclient.ParseReceipt(c.read("read.json"))
	c.must(err)
	_, err = pbftclient.VerifyReceipt(c.load("current.yaml"), receipt)
	c.must(err)
	if receipt.GetKind() != pbftv1.RequestKind_REQUEST_KIND_READ {
		c.t.Errorf("the receipt has the kind %v, want that of a read", receipt.GetKind())
	}
}

// checkTills checks that the organisations have kept their ids, although they have been renamed.
func (c *foundedCluster) checkTills() {
	c.checkLog(c.client("admin-0"))

	alice := c.client("alice")
	c.expectResult(alice, "who", "nord north")
	c.expectResult(c.client("walter"), "who", "north west")
	c.expectResult(alice, "id west", "west.2")
	c.expectResult(alice, "pay 4", "10.05")
	c.expectResult(alice, "timers", `["till/west","till/south","till/north"]`)
}
