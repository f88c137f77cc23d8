//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// This file holds the operations that an operator carries out while the cluster is running.

type operation = func(*run, context.Context, *step) error

// inOrder returns an operation that runs the given parts, until one of them fails.
func inOrder(parts ...operation) operation {
	return func(r *run, ctx context.Context, s *step) error {
		for _, part := range parts {
			if err := part(r, ctx, s); err != nil {
				return err
			}
		}
		return nil
	}
}

// afterDeath returns an operation that stops the step's target and then runs the given parts.
func afterDeath(parts ...operation) operation { return inOrder((*run).stopTarget, inOrder(parts...)) }

var (
	add     = inOrder((*run).makeKey, (*run).addMember, (*run).startTarget)
	replace = inOrder((*run).makeKey, (*run).reassign, (*run).startWithoutData, (*run).awaitOldHost)
	// replaceDead also loses the new host, which the cluster must not have come to depend on.
	replaceDead = afterDeath(replace, (*run).restartEmpty)
	// move takes a replica to a new address together with its disk and its key.
	move = inOrder((*run).announceMove, (*run).awaitOldHost, (*run).moveHost, (*run).startTarget)
	// loseKey gives a new key to a replica that has lost its key file but not its data.
	loseKey           = afterDeath((*run).removeKey, (*run).makeKey, (*run).announceKey, (*run).startTarget)
	loseDisk          = afterDeath((*run).removeDisk, (*run).startWithoutData, (*run).awaitLossWarning, (*run).publish)
	returnWithOldDisk = afterDeath((*run).removeDisk, (*run).mountOldDisk, (*run).startWithoutData, (*run).publish)
)

func (r *run) stopTarget(ctx context.Context, s *step) error {
	return r.stop(ctx, s.before, s.kill, s.target)
}
func (r *run) startTarget(_ context.Context, s *step) error { return r.start(s.after, s.target) }
func (r *run) removeKey(_ context.Context, s *step) error   { return os.Remove(r.targetKey(s)) }
func (r *run) removeDisk(_ context.Context, s *step) error {
	return os.RemoveAll(r.disk(s.after, s.target))
}

func (r *run) startWithoutData(_ context.Context, s *step) error {
	defer r.expectLoss(s.after, s.target)
	return r.start(s.after, s.target)
}

// restartEmpty stops the target once it votes, and starts it without its data, as happens to a container that has no
// volume. The others must keep serving meanwhile.
func (r *run) restartEmpty(ctx context.Context, s *step) error {
	if err := r.checkCluster(ctx, s.after); err != nil {
		return err
	}
	if err := r.stop(ctx, s.after, s.kill, s.target); err != nil {
		return err
	}

	if s.load != idle {
		if err := r.submit(ctx, s.after, s.number, commandClient+"/replaced"); err != nil {
			return err
		}
	}

	return inOrder((*run).removeDisk, (*run).startWithoutData)(r, ctx, s)
}

func (r *run) targetKey(s *step) string {
	return r.onHost(s.after.members[s.target].host, keyName(s.target))
}

func (r *run) makeKey(ctx context.Context, s *step) error {
	return r.replicaKey(ctx, s.after, s.target, keyName(s.target))
}

func (r *run) awaitOldHost(ctx context.Context, s *step) error {
	return r.awaitEnd(ctx, s.before, s.target, false)
}

// administer runs the command that makes the step's change, and publishes the new file.
func (r *run) administer(ctx context.Context, s *step, args ...string) error {
	if err := r.change(ctx, s, s.before, s.after, args...); err != nil {
		return err
	}
	return r.publish(ctx, s)
}

// reassign gives the target's index the address and the key that it has after the step.
func (r *run) reassign(ctx context.Context, s *step) error {
	next := s.after.members[s.target]
	r.expectEnd(s.before, s.target)
	return r.administer(ctx, s, "member", "replace", strconv.Itoa(s.target), r.endpoint(next.host), r.keys[next.key])
}

// announceMove gives the target the address that it has after the step.
func (r *run) announceMove(ctx context.Context, s *step) error {
	r.expectEnd(s.before, s.target)
	to := r.endpoint(s.after.members[s.target].host)
	return r.administer(ctx, s, "member", "move", fmt.Sprintf("%d=%s", s.target, to))
}

func (r *run) addMember(ctx context.Context, s *step) error {
	next := s.after.members[s.target]
	if len(s.after.orgs) > len(s.before.orgs) {
		return r.addOrganisation(ctx, s)
	}
	return r.administer(ctx, s, "member", "add", r.endpoint(next.host), r.keys[next.key])
}

func (r *run) remove(ctx context.Context, s *step) error {
	r.expectEnd(s.before, s.target)
	args := []string{"member", "remove", strconv.Itoa(s.target)}
	for key := range s.before.orgs {
		if !slices.Contains(s.after.partners, key) {
			args = []string{"org", "remove", orgName(key)}
		}
	}
	if err := r.administer(ctx, s, args...); err != nil {
		return err
	}
	return r.awaitEnd(ctx, s.before, s.target, true)
}

func (r *run) moveHost(ctx context.Context, s *step) error {
	host := s.after.members[s.target].host
	if err := os.Rename(r.onHost(s.before.members[s.target].host), r.onHost(host)); err != nil {
		return err
	}
	_, err := r.pbftd(ctx, s.after, host, "check", r.disk(s.after, s.target))
	return err
}

func (r *run) rotate(ctx context.Context, s *step) error {
	if s.rekeys() {
		return r.rekey(ctx, s)
	}
	file := r.targetKey(s)
	if err := r.replicaKey(ctx, s.after, s.target, file+".next"); err != nil {
		return err
	}
	if err := r.administer(ctx, s, "member", "key", strconv.Itoa(s.target)); err != nil {
		return err
	}
	return os.Rename(file+".next", file) // This destroys the old key.
}

func (r *run) announceKey(ctx context.Context, s *step) error {
	if s.byKey {
		return r.administer(ctx, s, "member", "key", strconv.Itoa(s.target), r.keys[s.after.members[s.target].key])
	}
	return r.reassign(ctx, s)
}

func (r *run) set(ctx context.Context, s *step) error {
	return r.administer(ctx, s, append([]string{"member", "set"}, s.values...)...)
}

// changeAdmins adds the new administrator, and then uses the new key to remove the others.
func (r *run) changeAdmins(ctx context.Context, s *step) error {
	if err := r.clientKey(ctx, s.after, s.after.admin(), "admin", ""); err != nil {
		return err
	}
	setAdmins := func(from, to *model) error {
		admins := "admins=" + strings.Join(r.adminKeys(to), ",")
		return r.change(ctx, s, from, to, "member", "set", admins, fmt.Sprint("admin_quorum=", max(to.approvals, 1)))
	}
	both := s.before.clone()
	both.admins = append(both.admins, s.after.admin())
	if err := setAdmins(s.before, both); err != nil {
		return err
	}
	if !slices.Equal(both.admins, s.after.admins) {
		if err := setAdmins(both, s.after); err != nil {
			return err
		}
	}
	return r.publish(ctx, s)
}

// grantArgs creates a key for one of the model's clients, and returns the arguments of the command that grants its
// rights.
func (r *run) grantArgs(ctx context.Context, m *model, name string) ([]string, error) {
	g := m.grants[name]
	err := r.clientKey(ctx, m, g.key, name, "")
	return []string{"grant", name, r.keys[g.key], "--rights", g.rights, "--ids", strconv.Itoa(g.ids)}, err
}

func (r *run) grant(ctx context.Context, s *step) error {
	args, err := r.grantArgs(ctx, s.after, s.client)
	if err != nil {
		return err
	}
	return r.administer(ctx, s, args...)
}

func (r *run) revoke(ctx context.Context, s *step) error {
	return r.administer(ctx, s, "revoke", s.client)
}

// oldDisk is the name of the earlier copy of a data directory on its host.
const oldDisk = "old-disk"

func (r *run) mountOldDisk(_ context.Context, s *step) error {
	return os.Rename(r.onHost(s.after.members[s.target].host, oldDisk), r.disk(s.after, s.target))
}

// roll restarts one replica after the other with the programs of the other version.
func (r *run) roll(ctx context.Context, s *step) error {
	for _, i := range s.before.indexes() {
		if err := r.replaceServer(ctx, s, i); err != nil {
			return fmt.Errorf("in the turn of replica %d: %w", i, err)
		}
	}
	return r.publish(ctx, s)
}

// replaceServer takes the turn of one operator. The commands of both versions must work afterwards.
func (r *run) replaceServer(ctx context.Context, s *step, i int) error {
	if err := r.stop(ctx, s.before, false, i); err != nil {
		return err
	}
	mixed := s.after.clone()
	mixed.members[i].file = s.number - 1 // The step's later restart may use another.
	if err := r.start(mixed, i); err != nil {
		return err
	}
	if err := r.awaitLinks(ctx, s.after, i); err != nil {
		return err
	}
	if err := r.checkCluster(ctx, s.before); err != nil {
		return err
	}

	for _, m := range []*model{s.before, s.after} {
		if err := r.submit(ctx, m, s.file, commandClient+"/upgrade"); err != nil {
			return err
		}
	}

	// This mix of versions must answer the load's open requests. The pause also resets the workers' think times, which
	// would otherwise leave the last turns with hardly any load.
	defer r.resumeLoad(s)
	return r.pauseLoad(ctx)
}

// awaitLinks runs the command with which the operator of replica i ends a step of a rolling restart.
func (r *run) awaitLinks(ctx context.Context, m *model, i int) error {
	_, err := r.execute(ctx, r.onHost(m.members[i].host),
		r.program(m, "pbft"), "status", "--wait", "--timeout", r.patience.String())
	return err
}

// raise switches to the newest rules. In odd-numbered steps, a cluster with version 0 first switches to 1.
func (r *run) raise(ctx context.Context, s *step) error {
	var force []string
	if len(s.down) > 0 {
		force = []string{"--force"} // A replica that is down cannot confirm that it supports the new rules.
	}
	from := s.before
	if s.number%2 == 1 && s.before.fromZero {
		from = s.before.clone()
		from.halfway = true
		args := append([]string{"member", "set", "rules_version=1"}, force...)
		if err := r.change(ctx, s, s.before, from, args...); err != nil {
			return err
		}
	}
	args := slices.Concat([]string{"member", "set", fmt.Sprint("rules_version=", r.newest)}, s.values, force)
	if s.after.partners != nil {
		if err := r.makePartners(ctx, s.after); err != nil {
			return err
		}
		args = append(args, "admins="+strings.Join(r.adminKeys(s.after), ","), fmt.Sprint("admin_quorum=", adminQuorum))
	}
	if err := r.change(ctx, s, from, s.after, args...); err != nil {
		return err
	}
	if err := r.publish(ctx, s); err != nil {
		return err
	}
	return r.leaveProposalOpen(ctx, s.after, r.file(s.number))
}
