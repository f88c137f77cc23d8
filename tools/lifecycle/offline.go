//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds the operations that create a cluster or stop all of its replicas.

// open takes a seed up to its first step.
func (r *run) open(ctx context.Context, m *model, o opening) error {
	if err := r.initialize(ctx, m); err != nil {
		return err
	}
	if err := r.applyEdit(ctx, m, o.unused); err != nil {
		return err
	}
	if err := r.watchReadiness(ctx, m, func() error { return r.admitClients(ctx, m) }); err != nil {
		return err
	}

	if o.young != nil {
		if err := r.applyEdit(ctx, m, o.young); err != nil {
			return err
		}
		if err := r.checkService(ctx, &step{after: m}); err != nil {
			return err
		}
	}

	if err := r.rebuildHosts(ctx, m); err != nil {
		return err
	}
	return r.startApplication(ctx, m)
}

// initialize creates the first cluster, and starts it. It orders nothing.
func (r *run) initialize(ctx context.Context, m *model) error {
	made := filepath.Join(r.dir, "made-0")
	if _, err := r.execute(ctx, r.dir, r.program(m, "pbftd"), "init", made, "--hosts", r.endpoints(m)); err != nil {
		return err
	}
	if err := r.distribute(ctx, m, made); err != nil {
		return err
	}

	f, err := cluster.ReadConfig(filepath.Join(made, "pbft.yaml"))
	if err != nil {
		return err
	}
	for name, value := range m.settings {
		f[name] = value
	}
	if m.fromZero {
		f["rules_version"] = 0
	}
	r.oldest, _ = f["rules_version"].(int) // Any other type shows up as a difference.
	if m.partners != nil {
		if err := r.makePartners(ctx, m); err != nil {
			return err
		}
		f["admins"] = r.adminKeys(m)
		f["admin_quorum"] = adminQuorum
	}
	// Short timeouts make the run faster. A slow machine only sees more retries and view changes.
	f["state_machine"] = m.machine
	f["view_change_timeout"] = 1
	f["client_retry"] = 0.5
	f["sync_interval"] = 0.25
	if err := f.Write(r.file(0)); err != nil {
		return err
	}

	if err := r.start(m, m.indexes()...); err != nil {
		return err
	}
	if err := r.found(ctx, m); err != nil {
		return err
	}
	all, err := r.settle(ctx, m)
	if err != nil {
		return err
	}
	r.newest = all[0].status.MaxRulesVersion
	r.defaults = all[0].facts()
	maps.DeleteFunc(r.defaults, func(name, _ string) bool { return strings.HasPrefix(name, "replica ") })
	return nil
}

// found has a quorum of the administrators found the cluster. The replicas of the latest release need no order.
func (r *run) found(ctx context.Context, m *model) error {
	if m.released {
		return nil
	}
	r.expectLoss(m, m.indexes()...) // They cannot know that this is the first day.

	var partners []*cluster.Process
	for _, key := range m.partners[:min(len(m.partners), adminQuorum-1)] {
		p, err := r.launch(r.dir, r.pbftAs(m, key, r.file(0), "found", "--timeout", r.patience.String()))
		if err != nil {
			return err
		}
		partners = append(partners, p)
	}

	_, err := r.execute(ctx, r.dir, r.pbft(m, r.file(0), "found", "--timeout", r.patience.String())...)
	for _, p := range partners {
		err = cmp.Or(err, p.Wait(ctx, r.patience))
	}
	return err
}

// admitClients grants access to the clients that generate the load.
func (r *run) admitClients(ctx context.Context, m *model) error {
	for _, name := range []string{libraryClient, commandClient} {
		args, err := r.grantArgs(ctx, m, name)
		if err != nil {
			return err
		}
		line, err := r.decidingLine(ctx, m, r.facts(m), r.file(0), args...)
		if err != nil {
			return err
		}
		if _, err := r.insist(ctx, line...); err != nil {
			return err
		}
	}

	if err := r.leaveProposalOpen(ctx, m, r.file(0)); err != nil {
		return err
	}
	return r.checkCluster(ctx, m)
}

func (r *run) endpoints(m *model) string {
	var all []string
	for _, replica := range m.members {
		all = append(all, r.endpoint(replica.host))
	}
	return strings.Join(all, ",")
}

// distribute hands out the keys that "pbftd init" or "pbftd recover restore" has created in the directory made.
func (r *run) distribute(ctx context.Context, m *model, made string) error {
	for i, replica := range m.members {
		if err := os.MkdirAll(r.onHost(replica.host, "data"), 0o755); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(made, keyName(i)), r.onHost(replica.host, keyName(i))); err != nil {
			return err
		}
		if err := r.replicaKey(ctx, m, i, keyName(i)); err != nil {
			return err
		}
	}
	return r.clientKey(ctx, m, m.admin(), "admin", filepath.Join(made, "admin.pem"))
}

// renumber moves all replicas to new addresses at once, by editing their configuration files. If the cluster has a
// record of the old addresses, it then corrects that record.
func (r *run) renumber(ctx context.Context, s *step) error {
	f, err := cluster.ReadConfig(r.file(s.number - 1))
	if err != nil {
		return err
	}
	if err := r.stop(ctx, s.before, s.kill, s.before.indexes()...); err != nil {
		return err
	}

	for _, i := range s.after.indexes() {
		host := s.after.members[i].host
		f.Nodes()[i]["host"] = r.address(host)
		if err := os.Rename(r.onHost(s.before.members[i].host), r.onHost(host)); err != nil {
			return err
		}
	}
	if err := f.Write(r.file(s.number)); err != nil {
		return err
	}

	if err := r.start(s.after, s.after.indexes()...); err != nil {
		return err
	}
	all, err := r.settle(ctx, s.after)
	switch {
	case err != nil:
		return err
	case differences(all[0].facts(), r.facts(s.after)) != "":
		return r.recordAddresses(ctx, s)
	case s.renumbersByProposal():
		return errors.New("the cluster has changed before, but has no record of the old addresses")
	}
	return nil
}

// recordAddresses corrects the cluster's record with the command that the status recommends. Until then, no file with
// the old addresses may be handed out.
func (r *run) recordAddresses(ctx context.Context, s *step) error {
	file := r.file(s.number)
	_, report, err := r.capture(ctx, r.dir, r.pbft(s.after, file, "status")...)
	if err != nil {
		return err
	}
	command, err := printed(report, "can record them with")
	if err != nil {
		return err
	}

	out, err := r.insist(ctx, r.pbft(s.after, file, "member", "list", "--file")...)
	if !refusedWith(err, command) {
		return cmp.Or(err, fmt.Errorf("the cluster hands out a file although its addresses are stale:\n%s", out))
	}

	_, err = r.decide(ctx, s.after, s.after, r.facts(s.after), file, strings.Fields(command)[1:]...)
	return err
}

func (r *run) lastBackup(s *step) string {
	return filepath.Join(r.dir, "backups", fmt.Sprintf("before-%d.pbft", s.number))
}

// abandon takes a last backup of the cluster, and destroys it. It returns the backup. Unless the step is idle, each
// caller makes a write that the backup lacks, and keeps trying to make another.
func (r *run) abandon(ctx context.Context, s *step) (backup string, err error) {
	if err := r.pauseLoad(ctx); err != nil {
		return "", err
	}

	backup = r.lastBackup(s)
	if _, err := r.insist(ctx, r.pbft(s.before, r.file(s.file), "backup", backup, "--history")...); err != nil {
		return "", err
	}

	lost := len(r.callers)
	if s.load == idle {
		lost = 0
	}
	if err := r.loseWrites(ctx, s, lost); err != nil {
		return "", err
	}
	r.resumeLoad(s)

	for _, i := range s.before.indexes() {
		if err := os.RemoveAll(r.onHost(s.before.members[i].host)); err != nil {
			return "", err
		}
	}
	return backup, nil
}

func (r *run) restore(ctx context.Context, s *step) error {
	backup, err := r.abandon(ctx, s)
	if err != nil {
		return err
	}

	m := s.after
	made := filepath.Join(r.dir, fmt.Sprint("made-", s.number))
	line := []string{
		r.program(m, "pbftd"), "recover", "restore", backup, made, "--from", r.file(s.file), "--hosts", r.endpoints(m),
	}
	report, err := r.execute(ctx, r.dir, line...)
	if keep := r.keepNewAdmins(s, err); keep != nil {
		report, err = r.execute(ctx, r.dir, append(line, keep...)...)
	}
	if err != nil {
		return err
	}
	if err := r.checkRollback(s, report); err != nil {
		return err
	}

	if err := r.distribute(ctx, m, made); err != nil {
		return err
	}
	for i := range m.members {
		if err := os.Rename(filepath.Join(made, "data", strconv.Itoa(i)), r.disk(m, i)); err != nil {
			return err
		}
	}
	if err := copyFile(filepath.Join(made, "pbft.yaml"), r.file(s.number)); err != nil {
		return err
	}
	return r.start(m, m.indexes()...)
}

// restoreByHost restores a backup on each host separately, so that no private key leaves its host.
func (r *run) restoreByHost(ctx context.Context, s *step) error {
	if _, err := r.abandon(ctx, s); err != nil {
		return err
	}

	args := []string{"restore", "BACKUP"}
	for i, replica := range s.after.members {
		if err := copyFile(r.file(s.file), r.onHost(replica.host, "pbft.yaml")); err != nil {
			return err
		}
		if err := r.replicaKey(ctx, s.after, i, keyName(i)); err != nil {
			return err
		}
		args = append(args, fmt.Sprintf("--address=%d=%s", i, r.endpoint(replica.host)),
			fmt.Sprintf("--replica-key=%d=%s", i, r.keys[replica.key]))
	}
	for _, i := range s.before.indexes(s.after.indexes()...) {
		args = append(args, fmt.Sprint("--remove=", i))
	}
	return r.beginEpoch(ctx, s, args)
}
