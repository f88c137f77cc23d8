package replica_test

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var programSample = foundedSample{archive: "version5.tgz", resume: time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC)}

func TestAReleasedClusterKeepsItsPrograms(t *testing.T) {
	longtest.Slow(t)
	programSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkPrograms()
	})
}

func TestAReleasedBackupKeepsItsPrograms(t *testing.T) {
	longtest.Slow(t)
	programSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.checkPrograms()
	})
}

// checkPrograms checks the active program and its data, finds the source behind an old receipt, and rolls back to it.
func (c *foundedCluster) checkPrograms() {
	admin := c.client("admin-0")
	expect := func(want string) {
		c.t.Helper()
		got, err := admin.Submit(c.ctx, []byte("a"))
		c.must(err)
		if string(got.Value) != want {
			c.t.Errorf("the program answered %s, want %s", got.Value, want)
		}
	}
	expect(`["a=admin","ab=migrated","ac=fired"]`)

	receipt, err := pbftclient.ParseReceipt(c.read("receipt.json"))
	c.must(err)
	name, err := admin.ProgramAt(c.ctx, receipt.GetN())
	c.must(err)
	source, err := admin.ProgramSource(c.ctx, name)
	c.must(err)
	if source != string(c.read("first.star")) {
		c.t.Fatalf("the receipt is attributed to this program:\n%s", source)
	}

	plan, err := admin.PlanProgram(c.ctx, source)
	c.must(err)
	_, err = admin.Apply(c.ctx, plan)
	c.must(err)
	expect("OK")
}
