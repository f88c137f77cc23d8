package replica_test

import (
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
)

var (
	afterVersion6Samples = time.Date(2027, 1, 2, 12, 0, 0, 0, time.UTC)

	jsonKVSample    = foundedSample{archive: "0.7-kv.tgz", resume: afterVersion6Samples}
	language1Sample = foundedSample{archive: "0.7-program.tgz", resume: afterVersion6Samples}
)

func TestAReleasedClusterKeepsWhatItStoredInJSON(t *testing.T) {
	longtest.Slow(t)
	jsonKVSample.run(t, func(c *foundedCluster) {
		if !slices.ContainsFunc(c.loggedBatches(), hasBarrier) {
			c.t.Error("the sample's log has no barrier")
		}

		c.start()
		c.checkJSONStore()
	})
}

func TestAReleasedBackupKeepsWhatItStoredInJSON(t *testing.T) {
	longtest.Slow(t)
	jsonKVSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkJSONStore()
	})
}

func TestAReleasedClusterKeepsVersion1OfTheLanguage(t *testing.T) {
	longtest.Slow(t)
	language1Sample.run(t, func(c *foundedCluster) {
		if !slices.ContainsFunc(c.loggedBatches(), limitsTimers) {
			c.t.Error("no batch in the sample's log limits the timers")
		}

		c.start()
		c.checkLots()
	})
}

func TestAReleasedBackupKeepsVersion1OfTheLanguage(t *testing.T) {
	longtest.Slow(t)
	language1Sample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkLots()
	})
}

// loggedBatches returns the batches in the log of replica 0, which executes them again when it starts.
func (c *foundedCluster) loggedBatches() (batches []*message.Batch) {
	data, err := storage.Inspect(filepath.Join(c.dir, "data", "0"), execution.Expendable)
	c.must(err)
	defer func() { c.must(data.Close()) }()

	_, err = data.Replay(func(r *consensus.Record) error {
		if r.Batch != nil {
			batches = append(batches, r.Batch)
		}
		return nil
	})
	c.must(err)
	return batches
}

func hasBarrier(b *message.Batch) bool {
	return slices.ContainsFunc(b.Groups, func(g request.GroupView) bool {
		ask, ok := g.Rejoin()
		return ok && ask.Incarnation == math.MaxUint32
	})
}

func limitsTimers(b *message.Batch) bool {
	_, limit := rules.SplitStamp(b.Header.WallUS)
	return limit != rules.NoTimerLimit
}

// expectResult submits an operation, and checks how its result begins.
func (c *foundedCluster) expectResult(client *pbftclient.Client, op, want string) {
	c.t.Helper()
	got, err := client.Submit(c.ctx, []byte(op))
	c.must(err)
	if !strings.HasPrefix(string(got.Value), want) {
		c.t.Errorf("%s gives %s, want %s", op, got.Value, want)
	}
}

func (c *foundedCluster) checkJSONStore() {
	c.checkLog(c.client("admin-0"))

	alice := c.client("alice")
	c.expectResult(alice, `{"op":"list"}`, `{"status":"OK","keys":["logged bytes","logged room","logged-request",`+
		`"logged-submit","saved bytes","saved room","saved-request","saved-submit","warm"],"more":false}`)
	for _, part := range []string{"saved", "logged"} {
		c.expectResult(alice, `{"op":"get","key":"`+part+` bytes"}`, `{"status":"OK","value":{"base64":"/wA="}}`)
		c.expectResult(alice, `{"op":"cas","key":"`+part+` room","old":null,"new":"Cy"}`,
			`{"status":"MISMATCH","value":"Ann Lee"}`)
	}
}

func (c *foundedCluster) checkLots() {
	c.checkLog(c.client("admin-0"))

	alice := c.client("alice")
	c.expectResult(alice, "fired", "300")
	c.expectResult(alice, `record {"id":"C1","price":2.50}`,
		`{"administrator":"","cents":250,"organisation":"north","price":2.50,"request":"alice `)
	c.expectResult(alice, "latest", `["lot/C1","lot/B2"]`)
}
