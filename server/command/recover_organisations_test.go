//go:build !quick

package command

import (
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var newID = "--id=" + strings.Repeat("7", 64)

// equipSouth gives south an administrator, a client with a narrow right, and a holder with a client of its own.
func (j *joint) equipSouth() {
	ctx, admin := j.t.Context(), j.AdminClient()
	apply := func(plan *pbftclient.Plan, err error) {
		j.ok(err)
		_, err = admin.Apply(ctx, plan)
		j.ok(err)
	}
	key := func(name string) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name)) }
	grant := func(name string, rights pbftclient.Rights, ids uint32) pbftclient.Grant {
		return pbftclient.Grant{Name: name, Key: [32]byte(keys.Public(key(name))), Rights: rights, IDs: ids}
	}
	apply(admin.PlanGrantFor(ctx, grant("desk", pbftclient.RightAdmin, 64), "south"))
	apply(admin.PlanGrantFor(ctx, grant("probe", pbftclient.RightMetrics, 1), "south"))
	north, south := j.Config.Admins[0], crypto.FormatPublicKey(keys.Public(key("south")))
	apply(admin.PlanEdit(ctx, pbftclient.SetValues(
		config.Value{Name: "admins", Value: north + "," + south}, config.Value{Name: "admin_quorum", Value: "2"},
		config.Value{Name: "organisations", Value: "north=0," + north + " south=3," + south}), false))
	j.ok(admin.AwaitEpoch(ctx, 2))

	o := pbftclient.FromConfig(j.Config)
	o.Key, o.ClientID = key("desk"), "desk"
	desk, err := pbftclient.New(o)
	j.ok(err)
	_, err = desk.Grant(ctx, grant("shop", pbftclient.RightSubmit, 1))
	j.ok(err, desk.Close())
}

func TestARecoveryRemovesAnOrganisationWithAllThatItHolds(t *testing.T) {
	longtest.Slow(t)
	for _, command := range []string{"seal", "restore"} {
		t.Run(command, func(t *testing.T) {
			withJoint(t, func(t *testing.T, j *joint) {
				j.equipSouth()
				key := strings.TrimSpace(runs(t, exitOK, "created", "key", j.path(3, "newcomer.pem")))
				args := []string{command, "--remove=south", "--address=3=127.0.0.9:21900", "--replica-key=3=" + key,
					"--set=organisations=arctic=0," + j.Config.Admins[0]}
				if command == "restore" {
					j.save(j.path(0, "backup"))
					args = append(args, j.path(0, "backup"), newID)
				}
				j.halt()
				for i := range 3 {
					j.vote(i, `revoke all clients of "south"`, args...)
				}
				for i := range 3 {
					j.finish(i, exitOK, "agree")
					c, err := config.Load(j.path(i, defaultConfig))
					j.ok(err)
					j.Config = c
					j.Restart(i)
				}
				j.submit("alice/later", "get colour", "green")
				j.checkThatSouthIsGone()
			})
		})
	}
}

func (j *joint) checkThatSouthIsGone() {
	if c := j.Config; len(c.Admins) != 1 || c.AdminQuorum != 1 {
		j.t.Errorf("got the administrators %v with a quorum of %d, want north's alone", c.Admins, c.AdminQuorum)
	}
	reader := j.Client("alice/later")
	grants, err := reader.Grants(j.t.Context())
	j.ok(err)
	for _, g := range grants {
		if stays := g.Name == "alice"; stays != (g.Rights != 0) || stays != (g.Organisation == "arctic") || g.Manager != "" {
			j.t.Errorf("got %+v, want only alice to keep her rights, under north's new name", g)
		}
	}
	var revoked []string
	for a, err := range reader.Audit(j.t.Context(), 0) {
		if j.ok(err); a.Kind == "revoke" && !a.Time.IsZero() {
			revoked = append(revoked, a.Client)
		}
	}
	if got, want := fmt.Sprint(revoked), "[desk probe shop]"; got != want {
		j.t.Errorf("the audit trail has the revocations %s, want %s", got, want)
	}
}
