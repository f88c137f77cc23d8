package replica_test

import (
	"encoding/json"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/evidence"
	"github.com/pbft-go/pbft/internal/wire"
)

// This file checks what both samples of release 0.4 have, because they use version 3 of the rules.

// checkAdministration checks the organisations, the spaces and the audit trail. The trail may have grown since.
func (c *foundedCluster) checkAdministration() {
	admin := c.client("admin-0")
	grants, err := admin.Grants(c.ctx)
	c.must(err)
	var owners []string
	for _, g := range grants {
		owners = append(owners, g.Name+" of "+g.Organisation)
	}
	if got, want := strings.Join(owners, ", "), "alice of north, carol of south"; got != want {
		c.t.Errorf("the clients are %s, want %s", got, want)
	}
	c.checkRecords(admin)
}

// checkRecords compares the spaces and the audit trail with those that the release printed.
func (c *foundedCluster) checkRecords(admin *pbftclient.Client) {
	c.compareSpaces(admin)

	var trail, old []pbftclient.Act
	for act, err := range admin.Audit(c.ctx, 0) {
		c.must(err)
		trail = append(trail, act)
	}
	c.must(json.Unmarshal(c.read("audit.json"), &old))
	if len(old) == 0 || len(trail) < len(old) || fmt.Sprint(trail[:len(old)]) != fmt.Sprint(old) {
		c.t.Errorf("the audit trail is\n%v\nbut the release had\n%v", trail, old)
	}
}

// checkCorrection checks that the agreed time keeps its lead over the clocks. A correction in the saved state gave it
// less than five minutes, and one in the log raised that to nearly ten.
func (c *foundedCluster) checkCorrection(status *pbftclient.Status) {
	for _, r := range status.Replicas {
		if lead := r.Claim.GetTimeAheadS(); lead <= 5*60 || lead > 10*60 {
			c.t.Errorf("replica %d says that the agreed time is %d s ahead, want 5 to 10 minutes", r.Index, lead)
		}
	}
}

// checkEvidence verifies the release's evidence with the founding file, and checks that the replicas still hold it.
func (c *foundedCluster) checkEvidence() {
	old := new(pbftv1.Evidence)
	c.must(wire.Marshaler{}.Unmarshal(c.read("evidence.json"), old))
	if len(old.GetExhibits()) != 1 {
		c.t.Fatalf("the release exported %d exhibits, want 1", len(old.GetExhibits()))
	}
	exhibit := old.GetExhibits()[0]
	chain, err := epochproof.ReadChain(new(crypto.NewReader(old.GetChain())))
	c.must(err)
	founders, err := membership.FromFile(c.load("pbft.yaml"))
	c.must(err)
	_, err = evidence.Verify(founders.Follow(chain.Until(exhibit.GetEpoch())), exhibit)
	c.must(err)
	if accused := evidence.Accused(exhibit).Index; accused != 2 {
		c.t.Errorf("the exhibit accuses replica %d, want 2", accused)
	}

	held, skipped, err := c.client("alice").Evidence(c.ctx)
	c.must(err)
	if len(skipped) > 0 || len(held.GetExhibits()) != 1 || !proto.Equal(held.GetExhibits()[0], exhibit) {
		c.t.Errorf("the replicas hold the evidence %v (skipped: %v), but the release exported %v", held, skipped, old)
	}
}
