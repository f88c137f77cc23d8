package replica_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// Release 0.11 has no rules of its own. Its samples hold what the earlier ones lack under version 9.

var (
	// At this time, the locks and the timers of the samples have about 105 minutes left.
	afterRelease11 = time.Date(2027, 1, 8, 19, 30, 0, 0, time.UTC)

	deskSample     = foundedSample{archive: "0.11-kv.tgz", resume: afterRelease11, bases: []string{"backup-1.pbft"}}
	bookingsSample = foundedSample{archive: "0.11-program.tgz", resume: afterRelease11}
	keylessSample  = foundedSample{archive: "0.11-log.tgz", resume: afterRelease11}
)

func TestTheOrganisationsOfAReleaseKeepTheirClientsAndSpaces(t *testing.T) {
	longtest.Slow(t)
	deskSample.runBothWays(t, func(c *foundedCluster) {
		admin := c.client("admin-0")
		c.checkLog(admin)
		c.checkRecords(admin)
		c.checkDesk()
		c.expectResult(c.enactProposal(), "get north/logged/colour", "green")
	})
}

func TestWhatTheOrganisationsOfAReleaseWereHandedIsStillAccepted(t *testing.T) {
	longtest.Slow(t)
	deskSample.run(t, func(c *foundedCluster) {
		c.start()
		c.checkReceipt()
		c.checkCursors()

		final, _ := c.releasedCopy("mirror-logged.json")
		c.expectMirror("mirror-saved.json", "", final)

		if result := c.postSigned(); result != "OK" {
			c.t.Errorf("the request that the release has signed has the result %q, want OK", result)
		}
		c.expectRepeat(c.client("alice"), "unsent", "put north/unsent sent", "OK")
	})
}

func TestAReleaseStillKnowsWhichProgramGaveEachResult(t *testing.T) {
	longtest.Slow(t)
	bookingsSample.runBothWays(t, func(c *foundedCluster) {
		admin := c.client("admin-0")
		c.checkLog(admin)
		c.checkEvents(admin)
		c.checkBookings()
	})
}

// The file names no version of the rules, and neither the data nor the backup may get a newer one by themselves.
func TestAKeylessClusterOfAReleaseKeepsVersion0(t *testing.T) {
	longtest.Slow(t)
	keylessSample.run(t, func(c *foundedCluster) {
		c.serve(c.load("pbft.yaml"), c.keyFiles())
		c.checkOwnStates(c.awaitRules(0))

		client := c.connect("text", nil)
		c.checkLog(client)
		c.expectResult(client, "next", "18") // The application answers with the entry's position.
	})
	keylessSample.run(t, func(c *foundedCluster) {
		c.restore()
		c.awaitRules(0)
		c.expectResult(c.connect("text", nil), "next", "17") // The backup lacks the last entry.
	})
}

// checkDesk checks the clients of 0.11-kv.tgz, their idempotency keys and their locks.
func (c *foundedCluster) checkDesk() {
	grants, err := c.client("admin-0").Grants(c.ctx)
	c.must(err)
	var got []string
	for _, g := range grants {
		got = append(got, fmt.Sprintf("%s:%s:%s:%t", g.Name, g.Organisation, g.Manager, g.Rights != 0))
	}
	const want = "[alice:north::true carol:south::true desk:north::true logged-clerk:north:desk:true " +
		"logged-stolen:north:desk:false proxy:north::true saved-clerk:north:desk:true saved-stolen:north:desk:false]"
	if fmt.Sprint(got) != want {
		c.t.Errorf("the grants, as name:organisation:manager:valid, are\n%s\nwant\n%s", got, want)
	}

	const add = `{"op":"add","key":"%s/%s/count","amount":%d}`
	alice := c.client("alice")
	carol := c.client("carol")
	for _, round := range bothRounds {
		c.expectRepeat(alice, round+"-add", fmt.Sprintf(add, "north", round, 5), `{"status":"OK","value":"5"}`)
		c.expectRepeat(carol, round+"-add", fmt.Sprintf(add, "south", round, 7), `{"status":"OK","value":"7"}`)
		c.expectRepeat(carol, round+"-foreign", "put north/"+round+"/count 0", "ERROR permission denied")

		_, err := c.connect(round+"-stolen", c.key(round+"-stolen")).Submit(c.ctx, []byte("get north/saved/colour"))
		if err == nil || !strings.Contains(err.Error(), "was revoked") {
			c.t.Errorf("the revoked key %s-stolen gets %v, want a refusal", round, err)
		}
	}

	c.checkHeldLocks(alice)
}

// checkBookings checks the data of 0.11-program.tgz, and finds the source behind the receipt of each deployment.
func (c *foundedCluster) checkBookings() {
	admin := c.client("admin-0")
	alice := c.client("alice")
	for _, round := range bothRounds {
		for _, program := range []string{"first", "second"} {
			receipt, err := pbftclient.ParseReceipt(c.read("receipt-" + round + "-" + program + ".json"))
			c.must(err)
			_, err = pbftclient.VerifyReceipt(c.load("pbft.yaml"), receipt)
			c.must(err)

			name, err := admin.ProgramAt(c.ctx, receipt.GetN())
			c.must(err)
			source, err := admin.ProgramSource(c.ctx, name)
			c.must(err)
			if source != string(c.read(program+".star")) {
				c.t.Errorf("batch %d is attributed to this program, want %s.star:\n%s", receipt.GetN(), program, source)
			}
		}

		c.expectRepeat(alice, round+"-order", "order "+round+"/book", "first")
		c.expectRepeat(alice, round+"-hold", "hold "+round+"/seat", "second")
		c.expectResult(alice, "get "+round+"/seat", "held for alice")
	}
	c.expectResult(alice, "get upgrades", "2")
}
