//go:build !quick

package command

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// unequalConsortium starts seven replicas, of which west holds the last three.
func unequalConsortium(t *testing.T) (r *running, north, south, east, west actor) {
	t.Helper()
	r = withFiles(t, replicatest.StartSigned(t, 7,
		"state_machine: kv\nview_change_timeout: 2\nckpt_interval: 8\nrules_version: 3\ndurability: disk"))
	all := r.fourAdmins(t)
	all[0].wants(t, exitOK, "begins", "member", "set", "admin_quorum=3", fmt.Sprintf(
		"organisations=north=0,%s south=1,%s east=2,%s west=4,5,6,%s", all[0].key, all[1].key, all[2].key, all[3].key))
	return r, all[0], all[1], all[2], all[3]
}

func TestOneProposalRemovesAnOrganisationWithSeveralReplicas(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, west := unequalConsortium(t)
		shop := r.newActor(t, "shop")
		approveAll(t, west.propose(t, "grant", "shop", shop.key), north, south)
		r.StopReplica(5)
		r.StopReplica(6)
		id := north.propose(t, "org", "remove", "west")
		settleReplicas()
		shown := r.want(t, exitOK, "approve", id, "--key", south.file)
		wantAll(t, shown, "remove the organisation west", "remove replica 4 (west)", "remove replica 5 (west)",
			"remove replica 6 (west)", "3 administrators for 4 replicas", `these are: "shop"`)
		if strings.Contains(shown, "LEAVING") {
			t.Errorf("the description is not that of the final configuration:\n%s", shown)
		}
		settleReplicas()
		east.wants(t, exitOK, "updated", "approve", id, "--wait")
		if now := sure(config.Load(r.file)); now.NumReplicas() != 4 || len(now.Admins) != 3 {
			t.Errorf("the renewed file has the replicas %v and %d administrators", now.Nodes, len(now.Admins))
		}
		r.WaitRemoved(4)
		shop.wants(t, exitRefused, "", "submit", "x")
		west.wants(t, exitRefused, "", "submit", "x")
		r.Admin = sure(keys.ReadKey(north.file))
		for i := range 4 {
			r.StopReplica(i)
			r.Restart(i)
			r.WaitReady(i)
		}
		r.file = withFiles(t, r.Cluster).file // A client with the founding file must follow the whole chain.
		north.wants(t, exitOK, "4 replicas vote", "member", "list")
		north.wants(t, exitOK, "", "submit", "put bob 5")
		m := vectorMaker{t: t, r: r, config: string(sure(os.ReadFile(r.file)))}
		m.ask("a read after an organisation has left", pbftv1.Subject_SUBJECT_READ, "get bob")
		m.edit("its chain withheld", false, func(a *pbftv1.Answer) { a.Chain = nil })
		m.check(t)
	})
}

func TestOneProposalReplacesAnOrganisationWithSeveralReplicas(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, _ := unequalConsortium(t)
		coast, file, key := r.newcomer(t, "coast")
		r.StopReplica(3) // Only the last epoch would lack a quorum.
		north.wants(t, exitFailed, "without replica 6", "org", "add", file, "--replace=west")
		r.Restart(3)
		r.WaitReady(3)
		for i := 4; i < 6; i++ {
			r.StopReplica(i)
		}
		approveAll(t, north.propose(t, "org", "add", file, "--replace=west"), south, east)
		r.WaitRemoved(6)
		r.Config = sure(config.Parse("new.yaml", []byte(r.want(t, exitOK, "member", "list", "--file", "--key", coast.file))))
		if r.Config.NumReplicas() != 5 || r.Config.Nodes[5].Key != keyFile(t, key) {
			t.Errorf("got the replicas %v, want five, with the newcomer's at index 5", r.Config.Nodes)
		}
		coast.wants(t, exitOK, "", "submit", "put bob 5")
	})
}

func TestAReplicaThatWasAddedToAnOrganisationLeavesWithIt(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, west := unequalConsortium(t)
		addr, key := freeAddr(t), r.newActor(t, "replica").key
		for _, name := range []string{"wets", "LEAVING", ""} {
			west.wants(t, exitUsage, "there is no organisation", "member", "add", addr, key, "--org="+name)
		}
		approveAll(t, west.propose(t, "member", "add", addr, key, "--org=west"), north, south)
		approveAll(t, north.propose(t, "org", "remove", "west"), south, east)
		file := r.want(t, exitOK, "member", "list", "--file", "--key", north.file)
		if now := sure(config.Parse("new.yaml", []byte(file))); now.NumReplicas() != 4 {
			t.Errorf("got the replicas %v, want only the first four", now.Nodes)
		}
	})
}
