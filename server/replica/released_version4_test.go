package replica_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
)

var earlyCommitSample = foundedSample{archive: "0.5-kv.tgz", resume: time.Unix(1798782235, 0), void: 1}

// An answeredWrite is a write that the release confirmed after its backup. Each one increments a counter.
type answeredWrite struct {
	Number, N  uint64
	Op, Result string
}

func (c *foundedCluster) answeredWrites() (writes []answeredWrite) {
	c.must(json.Unmarshal(c.read("answered.json"), &writes))
	return writes
}

// This test shows that the sample is as awkward as the others assume.
func TestTheReleasedLogsHaveEarlyCommitsAndPostponedCommits(t *testing.T) {
	longtest.Slow(t)
	earlyCommitSample.run(t, func(c *foundedCluster) {
		writes := c.answeredWrites()
		last := writes[len(writes)-1].N

		for i := range 4 {
			phases, stable := c.loggedPhases(i)

			// A replica records a batch as prepared when it sends its Commit.
			postponed := 0
			for n := stable + 1; n < last; n++ {
				if slices.Equal(phases[n], []string{"accepted", "committed", "prepared"}) {
					postponed++
				}
			}
			if postponed == 0 {
				c.t.Errorf("replica %d committed no batch after %d before sending its Commit: %v", i, stable, phases)
			}

			// A write that was answered although nobody had sent a Commit can only have been committed early.
			if !slices.Equal(phases[last], []string{"accepted"}) {
				c.t.Errorf("replica %d logged the last answered batch as %v, want only accepted", i, phases[last])
			}
		}
	})
}

// loggedPhases returns the phases of each batch in the order of a replica's log, and its last stable checkpoint.
func (c *foundedCluster) loggedPhases(index int) (phases map[uint64][]string, stable uint64) {
	data, err := storage.Inspect(filepath.Join(c.dir, "data", strconv.Itoa(index)), execution.Expendable)
	c.must(err)
	defer func() { c.must(data.Close()) }()

	phases = map[uint64][]string{}
	_, err = data.Replay(func(r *consensus.Record) error {
		switch r.Kind {
		case consensus.RecAccept:
			phases[r.N] = append(phases[r.N], "accepted")
		case consensus.RecPrepared:
			phases[r.N] = append(phases[r.N], "prepared")
		case consensus.RecCommitted:
			phases[r.N] = append(phases[r.N], "committed")
		case consensus.RecStable:
			stable = r.N
		}
		return nil
	})
	c.must(err)
	return phases, stable
}

func TestAReleasedClusterKeepsTheWritesThatItCommittedEarly(t *testing.T) {
	longtest.Slow(t)
	earlyCommitSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkAnsweredWrites()
		c.checkReceipt()
		c.checkRecords(c.client("admin-0"))
		c.checkGuardedGrants()
		c.checkLog(c.enactProposal())
		c.checkSpaces()
	})
}

func TestReleasedEarlyCommitsSurviveTheLossOfAnyReplica(t *testing.T) {
	longtest.Slow(t)
	for lost := range 4 {
		t.Run(fmt.Sprint("replica ", lost), func(t *testing.T) {
			earlyCommitSample.run(t, func(c *foundedCluster) {
				c.serve(c.load("pbft.yaml"), c.keyFiles(), lost)
				c.checkAnsweredWrites()
			})
		})
	}
}

func TestAReleasedBackupOfRulesVersion4IsRestored(t *testing.T) {
	longtest.Slow(t)
	earlyCommitSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkRecords(c.client("admin-0"))
		c.checkGuardedGrants()
		c.checkLog(c.enactProposal())
		c.checkSpaces()
	})
}

func TestTheProofsThatAReleasedCommandSavedAreValid(t *testing.T) {
	longtest.Slow(t)
	earlyCommitSample.run(t, func(c *foundedCluster) {
		founders := c.load("pbft.yaml")

		receipt, err := pbftclient.ParseReceipt(c.read("receipt.json"))
		c.must(err)
		_, err = pbftclient.VerifyReceipt(founders, receipt)
		c.must(err)

		answer := new(pbftv1.Answer)
		c.must(wire.Marshaler{}.Unmarshal(c.read("answer.json"), answer))
		_, err = pbftclient.VerifyAnswer(founders, answer)
		c.must(err)
	})
}

func TestARequestThatAReleaseSignedIsExecutedOnce(t *testing.T) {
	longtest.Slow(t)
	earlyCommitSample.run(t, func(c *foundedCluster) {
		c.start()

		// The operation is a compare-and-swap, so a second execution would answer MISMATCH.
		for range 2 {
			if result := c.postSigned(); result != "OK" {
				c.t.Errorf("the request has the result %q, want OK", result)
			}
		}
	})
}

// postSigned posts the output of the release's "pbft sign" as curl would, and returns the result.
func (c *foundedCluster) postSigned() string {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.read("cluster.crt"))
	curl := http.Client{Transport: &http.Transport{
		TLSClientConfig:   &tls.Config{RootCAs: roots},
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return testhook.Dialer()(ctx, addr)
		},
	}}

	url := "https://" + c.cfg.Nodes[0].Addr() + "/v1/submit"
	response, err := curl.Post(url, "", bytes.NewReader(c.read("signed.json")))
	c.must(err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		c.t.Fatalf("the request gets the status %s", response.Status)
	}

	var reply struct{ Result []byte }
	c.must(json.NewDecoder(response.Body).Decode(&reply))
	return string(reply.Result)
}

// checkAnsweredWrites checks that every write is still in the batch that its client was told.
func (c *foundedCluster) checkAnsweredWrites() {
	writes := c.answeredWrites()
	alice := c.client("alice")

	// The counter is read first, because the retries would repair a lost write.
	count, err := alice.Submit(c.ctx, []byte("get north/count"))
	c.must(err)
	if string(count.Value) != strconv.Itoa(len(writes)) {
		c.t.Fatalf("the counter is %s, but the release confirmed %d increments", count.Value, len(writes))
	}

	till, err := alice.Session("alice/till")
	c.must(err)
	for _, write := range writes {
		got, err := till.SubmitNumber(c.ctx, write.Number, []byte(write.Op))
		c.must(err)
		if got.N != write.N || string(got.Value) != write.Result {
			c.t.Errorf("a retry of %+v got %q from batch %d", write, got.Value, got.N)
		}
	}
}

// checkGuardedGrants checks that the cluster remembers the keys that revoked themselves. The first revocation is in
// the saved state, and the second only in the log.
func (c *foundedCluster) checkGuardedGrants() {
	desk := c.client("desk")
	for _, name := range []string{"lost", "stolen"} {
		key := request.Key(c.key(name).Public().(ed25519.PublicKey))
		result, err := desk.Grant(c.ctx, pbftclient.Grant{Name: "again", Key: key, Rights: request.RightSubmit, IDs: 1})
		c.must(err)
		if !strings.Contains(string(result.Value), "has revoked itself") {
			c.t.Errorf("granting the key %s again gave %q, want a refusal", name, result.Value)
		}
	}
}
