//go:build !quick

package command

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/pbftkv"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// change has the administrator make a change, given its plan.
func (j *joint) change(plan *pbftclient.Plan, err error) {
	j.t.Helper()
	j.ok(err)
	_, err = j.AdminClient().Apply(j.t.Context(), plan)
	j.ok(err)
}

func (j *joint) raiseRules() {
	latest := config.Value{Name: rules.RulesVersionName, Value: fmt.Sprint(rules.Latest)}
	j.change(j.AdminClient().PlanEdit(j.t.Context(), pbftclient.SetValues(latest), false))
	j.ok(j.AdminClient().AwaitEpoch(j.t.Context(), 2))
}

// restoreTogether restores the backup in host 0's directory on all hosts, and starts the new cluster.
func (j *joint) restoreTogether(report string, flags ...string) {
	j.halt()
	for i := range 4 {
		j.vote(i, report, append([]string{"restore", j.path(0, "backup"), newID}, flags...)...)
	}
	for i := range 4 {
		j.finish(i, exitOK, "agree")
		c, err := config.Load(j.path(i, defaultConfig))
		j.ok(err)
		j.Config = c
		j.Restart(i)
	}
	for i := range 4 {
		j.WaitReady(i)
	}
}

func TestARestoreGivesAStoreRules(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		ctx := t.Context()
		j.raiseRules()
		space := pbftclient.Space{Prefix: "shop/", Writers: []string{"alice"}, Quota: 1 << 20}
		j.change(j.AdminClient().PlanSpace(ctx, space))
		j.save(j.path(0, "backup"))

		j.restoreTogether(`removes the spaces ["shop/"]`, "--set", "state_machine=program")
		o := pbftclient.FromConfig(j.Config)
		o.Key = j.Admin
		o.ClientID = "admin"
		admin, err := pbftclient.New(o)
		j.ok(err)
		defer admin.Close()

		if spaces, err := admin.Spaces(ctx); err != nil || len(spaces) > 0 {
			t.Errorf("the program's cluster has the spaces %v (%v)", spaces, err)
		}
		_, err = j.Client("alice/early").Submit(ctx, []byte("put colour red"))
		if !errors.As(err, new(*pbftclient.ApplicationError)) {
			t.Errorf("a write of the store got %v, want a refusal", err)
		}

		plan, err := admin.PlanProgram(ctx, "def apply(op):\n    return pbft.get(op)\n")
		j.ok(err)
		_, err = admin.Apply(ctx, plan)
		j.ok(err)
		j.submit("alice/later", "colour", "green")
	})
}

func TestARestoreRefusesAConversionThatWouldGoWrong(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.save(j.path(0, "early"))
		j.raiseRules()
		_, err := pbftkv.New(j.Client("alice")).Atomic(t.Context(), nil, pbftkv.Put{Key: "lock/job", TTL: time.Hour})
		j.ok(err)
		j.save(j.path(0, "backup"))

		restore := func(want, backup, app string) {
			t.Helper()
			dir := j.path(0, "new")
			runs(t, exitFailed, want, "recover", "restore", "-c", j.path(0, defaultConfig), j.path(0, backup), dir,
				"--set", "state_machine="+app)
			if left, _ := os.ReadDir(dir); len(left) > 0 {
				t.Errorf("the refused restore has left %v", left)
			}
		}
		restore(`including ["lock/job"]`, "backup", "program")
		restore("can only turn kv into program", "backup", "log")
		restore("add --set rules_version=", "early", "program")
	})
}

func TestARestoreThatItsOwnerCannotAdministerSaysHowToDrill(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.equipSouth()
		j.save(j.path(0, "backup"))
		restore := []string{"recover", "restore", "-c", j.path(0, defaultConfig), j.path(0, "backup")}
		runs(t, exitOK, "repeat the command with --set admin_quorum=1", append(restore, j.path(0, "first"))...)

		report := runs(t, exitOK, "Created", append(restore, j.path(0, "drill"), "--set", "admin_quorum=1")...)
		drill, err := config.Load(j.path(0, "drill/"+defaultConfig))
		if j.ok(err); drill.AdminQuorum != 1 || strings.Contains(report, "cannot administer") {
			t.Errorf("the drill has a quorum of %d:\n%s", drill.AdminQuorum, report)
		}
	})
}
