//go:build !quick

package integration_test

import (
	"crypto/ed25519"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// An updater administers a cluster that has the client "shop" and the space "s/".
type updater struct {
	*pbftclient.Client
	t       *testing.T
	cluster *replicatest.Cluster
}

func newUpdater(t *testing.T) updater {
	cluster := replicatest.StartSigned(t, 4, "ckpt_interval: 4\nrules_version: 4\nstate_machine: kv")
	u := updater{Client: cluster.AdminClient(), t: t, cluster: cluster}

	key, err := pbftclient.NewKey(filepath.Join(t.TempDir(), "shop.pem"), "shop")
	u.check(err)
	g, err := pbftclient.NewGrant("shop", key, pbftclient.RightSubmit)
	u.check(err)

	u.apply(u.PlanGrant(t.Context(), g))
	u.apply(u.PlanSpace(t.Context(), pbftclient.Space{Prefix: "s/", Writers: []string{"shop", "till"}, Quota: 100}))
	return u
}

func (u updater) check(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u updater) plan(p *pbftclient.Plan, err error) *pbftclient.Plan {
	u.t.Helper()
	u.check(err)
	return p
}

func (u updater) apply(p *pbftclient.Plan, err error) pbftclient.Effect {
	u.t.Helper()
	e, err := u.Apply(u.t.Context(), u.plan(p, err))
	u.check(err)
	return e
}

func TestAnOutdatedUpdateDoesNotReviveARevokedKey(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		u := newUpdater(t)
		more := u.plan(u.PlanGrantUpdate(t.Context(), pbftclient.GrantUpdate{Name: "shop", IDs: 32}))
		u.apply(u.PlanGrant(t.Context(), pbftclient.Grant{Name: "shop"}))

		if _, err := u.Apply(t.Context(), more); !errors.As(err, new(*pbftclient.RejectedError)) {
			t.Errorf("got %v, want a rejection", err)
		}
		if all, err := u.Grants(t.Context()); err != nil || all[0].Rights != 0 {
			t.Errorf("got the grants %v and the error %v, want a revoked name", all, err)
		}
	})
}

func TestSimultaneousUpdatesDoNotBothSucceed(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		u := newUpdater(t)
		ctx := t.Context()
		for _, pair := range [][2]*pbftclient.Plan{{
			u.plan(u.PlanGrantUpdate(ctx, pbftclient.GrantUpdate{Name: "shop", IDs: 32})),
			u.plan(u.PlanGrantUpdate(ctx, pbftclient.GrantUpdate{Name: "shop", Rights: pbftclient.RightRead})),
		}, {
			u.plan(u.PlanSpaceUpdate(ctx, pbftclient.SpaceUpdate{Prefix: "s/", Quota: 200})),
			u.plan(u.PlanSpaceUpdate(ctx, pbftclient.SpaceUpdate{Prefix: "s/", Writers: []string{"shop"}})),
		}} {
			overtaken := testhook.WithUpdateHook(ctx, func() { u.apply(pair[1], nil) })
			if _, err := u.Apply(overtaken, pair[0]); err == nil || !strings.Contains(err.Error(), "undone another change") {
				t.Errorf("%q: got %v, want a report of the lost change", pair[0].Changes, err)
			}
		}
	})
}

func TestNoProposalOutlivesARevocationThatOvertakesIt(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		u := newUpdater(t)
		ctx := t.Context()
		public, key, err := ed25519.GenerateKey(nil)
		u.check(err)
		edit := pbftclient.SetValues(config.Value{Name: "admin_quorum", Value: "2"},
			config.Value{Name: "admins", Value: u.cluster.Config.Admins[0] + "," + crypto.FormatPublicKey(public)})
		u.check(u.AwaitEpoch(ctx, u.apply(u.PlanEdit(ctx, edit, false)).Epoch))

		o := pbftclient.FromConfig(u.cluster.Config)
		o.Key = key
		o.ClientID = "admin"
		second, err := pbftclient.New(o)
		u.check(err)
		defer second.Close()

		revocation := u.apply(u.PlanGrant(ctx, pbftclient.Grant{Name: "shop"}))
		approval := u.plan(second.PlanApproval(ctx, revocation.Waiting.ID, false))
		more := u.plan(u.PlanGrantUpdate(ctx, pbftclient.GrantUpdate{Name: "shop", IDs: 32}))
		overtaken := testhook.WithUpdateHook(ctx, func() {
			_, err := second.Apply(ctx, approval)
			u.check(err)
		})
		if _, err := u.Apply(overtaken, more); !errors.As(err, new(*pbftclient.RejectedError)) {
			t.Errorf("got %v, want a rejection", err)
		}

		all, err := u.Proposals(ctx, false)
		u.check(err)
		if !slices.ContainsFunc(all, func(p pbftclient.Proposal) bool { return p.State == pbftclient.ProposalWithdrawn }) {
			t.Errorf("the update was not withdrawn: %v", all)
		}
	})
}

func TestAPlanCannotUndoALaterChangeOfItsName(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		ctx := t.Context()
		u := updater{Client: replicatest.StartSigned(t, 4, "rules_version: 10").AdminClient(), t: t}
		key, err := pbftclient.NewKey(filepath.Join(t.TempDir(), "shop.pem"), "shop")
		u.check(err)
		whole, err := pbftclient.NewGrant("shop", key, pbftclient.RightRead)
		u.check(err)

		create := pbftclient.GrantUpdate{Name: "shop", Key: key, Create: true}
		stale := []*pbftclient.Plan{u.plan(u.PlanGrantUpdate(ctx, create))}
		u.apply(u.PlanGrant(ctx, whole))
		stale = append(stale, u.plan(u.PlanGrant(ctx, whole)),
			u.plan(u.PlanGrantUpdate(ctx, pbftclient.GrantUpdate{Name: "shop", IDs: 32})))
		u.apply(u.PlanGrantUpdate(ctx, pbftclient.GrantUpdate{Name: "shop", Rights: pbftclient.RightQuery}))

		for _, p := range stale {
			if _, err := u.Apply(ctx, p); !errors.As(err, new(*pbftclient.RejectedError)) {
				t.Errorf("%q: got %v, want a rejection", p.Changes, err)
			}
		}
	})
}
