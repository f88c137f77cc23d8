package replica_test

import (
	"bytes"
	"crypto/ed25519"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/wire"
)

var spacesSample = foundedSample{
	archive: "0.4-kv.tgz", resume: time.Unix(1798737853, 0), bases: []string{"backup-1.pbft", "backup-2.pbft"},
}

func TestAReleasedClusterWithSpacesGoesOn(t *testing.T) {
	longtest.Slow(t)
	spacesSample.run(t, func(c *foundedCluster) {
		c.checkCorrection(c.start())
		c.checkAdministration()
		c.checkEvidence()
		c.checkReceipt()
		c.checkLog(c.enactProposal())
		c.checkSpaces()
	})
}

func TestAReleasedBackupSeriesIsRestoredWithItsHistory(t *testing.T) {
	longtest.Slow(t)
	spacesSample.run(t, func(c *foundedCluster) {
		var bases []*pbftbackup.Info
		for _, name := range c.bases {
			if c.backup.CheckBases(bases...) == nil {
				c.t.Errorf("the series counts as complete without %s", name)
			}
			info, err := pbftbackup.Verify(bytes.NewReader(c.read(name)), c.load("pbft.yaml"), pbftbackup.Options{})
			c.must(err)
			bases = append(bases, info)
		}
		c.must(c.backup.CheckBases(bases...))
		c.restore()
		c.checkAdministration()
		c.checkLog(c.enactProposal())
		c.checkSpaces()
	})
}

// Three of the four replicas had new keys by the time they signed, so only the chains connect them to the founders.
func TestTheFoundingFileVerifiesReleasedReceiptsAndAnswers(t *testing.T) {
	longtest.Slow(t)
	spacesSample.run(t, func(c *foundedCluster) {
		founders := c.load("pbft.yaml")
		receipt, err := pbftclient.ParseReceipt(c.read("receipt.json"))
		c.must(err)
		_, err = pbftclient.VerifyReceipt(founders, receipt)
		c.must(err)
		answer := new(pbftv1.Answer)
		c.must(wire.Marshaler{}.Unmarshal(c.read("answer.json"), answer))
		_, err = pbftclient.VerifyAnswer(founders, answer)
		c.must(err)
		if string(receipt.GetResult()) != "OK" || string(answer.GetResult()) != "green" {
			c.t.Errorf("the results are %q and %q, want OK and green", receipt.GetResult(), answer.GetResult())
		}

		receipt.Chain, answer.Chain = nil, nil
		if _, err := pbftclient.VerifyReceipt(founders, receipt); err == nil {
			c.t.Error("the receipt is valid without its chain")
		}
		if _, err := pbftclient.VerifyAnswer(founders, answer); err == nil {
			c.t.Error("the answer is valid without its chain")
		}
	})
}

func TestAReleasedEncryptedKeyOpens(t *testing.T) {
	longtest.Slow(t)
	t.Setenv("SSH_AUTH_SOCK", "")
	spacesSample.run(t, func(c *foundedCluster) {
		asked := false
		signer, name, err := pbftclient.ReadSigner(filepath.Join(c.dir, "carol-protected.pem"), func(string) ([]byte, error) {
			asked = true
			return bytes.TrimSpace(c.read("passphrase.txt")), nil
		})
		c.must(err)
		public, _ := signer.Public().(ed25519.PublicKey)
		if !asked || name != "carol" || !public.Equal(c.key("carol").Public()) {
			c.t.Errorf("got the key %x of %q (passphrase needed: %t), want carol's encrypted key", public, name, asked)
		}
	})
}

// checkSpaces checks the values, and that the writers and the quotas still apply.
func (c *foundedCluster) checkSpaces() {
	carol := c.client("carol")
	for _, step := range []struct{ op, want string }{
		{"get north/colour", "green"},
		{"get south/city", "Basel"},
		{"put south/city Bern", "OK"},
		{"put north/colour red", "ERROR"},
		{"put east/small x", "OK"},
		{"put east/large " + strings.Repeat("x", 80), "ERROR"},
	} {
		result, err := carol.Submit(c.ctx, []byte(step.op))
		c.must(err)
		if got, _, _ := strings.Cut(string(result.Value), " "); got != step.want {
			c.t.Errorf("%s: got %q, want %s", step.op, result.Value, step.want)
		}
	}
}
