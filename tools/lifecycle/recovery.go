//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds seals, and the voting that they share with joint restores. Only the first host's command is written
// here. The others run what it prints.

// These words introduce the commands that a vote prints.
const (
	forOthers = "Those that have not voted yet run:"
	forLost   = "Those that lost their data run:"
	forFinish = "Once you have their votes, run:"
)

// raiseAdvice matches the command with which a host repeats its vote in a later epoch.
var raiseAdvice = regexp.MustCompile(`This host runs:\n\S+ +(.*)\n`)

// errDisagree means that no host could finish a recovery with the votes that were cast.
var errDisagree = errors.New("the votes were refused")

// refusedWith reports whether a command has failed with an error that contains text.
func refusedWith(err error, text string) bool {
	e, ok := errors.AsType[*commandError](err)
	return ok && strings.Contains(e.stderr, text)
}

// paste runs a printed command on the host of replica i, after filling in its placeholders. It returns the command's
// standard error.
func (r *run) paste(ctx context.Context, s *step, i int, command string) (string, error) {
	dir := r.onHost(s.after.members[i].host)
	command = strings.NewReplacer(
		">NAME.", fmt.Sprintf(">%d.", i), " COPY ", " ../copy ", " BACKUP ", " '"+r.lastBackup(s)+"' ").Replace(command)
	_, report, err := r.capture(ctx, dir, shell(command)...)
	if refusedWith(err, "add -i INDEX") { // The host's file is older than its key.
		command += fmt.Sprint(" -i ", i)
		_, report, err = r.capture(ctx, dir, shell(command)...)
	}
	if keep := r.keepNewAdmins(s, err); keep != nil {
		_, report, err = r.capture(ctx, dir, shell(command+" "+strings.Join(keep, " "))...)
	}
	return report, err
}

// keepNewAdmins returns the answer to a command that has asked about the present administrators. It must ask if its
// configuration is from before they were added, because they might equally have been removed since.
func (r *run) keepNewAdmins(s *step, refusal error) (flags []string) {
	for _, key := range r.adminKeys(s.before) {
		if refusedWith(refusal, ".yaml, the administrator "+key) {
			flags = append(flags, "--keep-key="+key)
		}
	}
	return flags
}

// checkRollback checks that a recovery's report announces a rollback just if writes may be lost. If so, the open
// proposals must be void from now on.
func (r *run) checkRollback(s *step, report string) error {
	if strings.Contains(report, "This is a rollback") != s.rollsBack() {
		return fmt.Errorf("the recovery should be a rollback: %t, but its report is: %s", s.rollsBack(), report)
	}

	for i := range r.proposals {
		if p := &r.proposals[i]; s.rollsBack() && p.State == "PROPOSAL_STATE_OPEN" {
			p.State = "PROPOSAL_STATE_VOID"
		}
	}
	return nil
}

// beginEpoch has all hosts vote and finish, and starts them. The first host that has not lost its data runs
// "pbftd recover" with the given arguments.
func (r *run) beginEpoch(ctx context.Context, s *step, args []string, lost ...int) error {
	reports, err := r.vote(ctx, s, args, s.after.indexes(lost...), lost)
	if err != nil {
		return err
	}
	return r.finishAndStart(ctx, s, reports)
}

// vote has some hosts vote and exchange their votes, and returns their reports. Those in lost have no data.
func (r *run) vote(ctx context.Context, s *step, args []string, intact, lost []int) (map[int]string, error) {
	m := s.after
	reports := map[int]string{}
	order := slices.Concat(intact, lost)
	command := fmt.Sprintf("'%s' recover %s >NAME.vote", r.program(m, "pbftd"), strings.Join(args, " "))
	for _, i := range order {
		var err error
		if slices.Contains(lost, i) {
			reports[i], err = r.voteWithoutData(ctx, s, i, command, reports[order[0]])
		} else {
			reports[i], err = r.paste(ctx, s, i, command)
		}
		if err != nil {
			return nil, err
		}
		if err := r.checkRollback(s, reports[i]); err != nil {
			return nil, err
		}
		if command, err = printed(reports[order[0]], forOthers); err != nil {
			return nil, err
		}

		if err := r.sendVote(m, i, order...); err != nil {
			return nil, err
		}
	}
	return reports, nil
}

func (r *run) sendVote(m *model, from int, to ...int) error {
	vote := fmt.Sprint(from, ".vote")
	for _, i := range to {
		if err := copyFile(r.onHost(m.members[from].host, vote), r.onHost(m.members[i].host, vote)); err != nil {
			return err
		}
	}
	return nil
}

// finishAndStart has the hosts that have voted finish, and starts them. The writers are waiting for them meanwhile.
func (r *run) finishAndStart(ctx context.Context, s *step, reports map[int]string) error {
	r.resumeLoad(s)

	m := s.after
	fetching, err := r.finish(ctx, s, reports)
	if err != nil {
		return err
	}

	voters := slices.Sorted(maps.Keys(reports))
	for _, i := range voters {
		if err := copyFile(r.onHost(m.members[i].host, "pbft.yaml"), r.file(s.number)); err != nil {
			return err
		}
		if err := r.checkFile(r.file(s.number), m, false); err != nil {
			return err
		}
		if err := os.RemoveAll(r.disk(m, i) + ".old-1"); err != nil {
			return err
		}
	}

	defer r.expectLoss(m, fetching...)
	return r.start(m, voters...)
}

// voteWithoutData first makes the mistake of running the survivors' command, which must fail. It then runs the one that
// a survivor's report has for this case.
func (r *run) voteWithoutData(ctx context.Context, s *step, i int, mistake, report string) (string, error) {
	if _, err := r.paste(ctx, s, i, mistake); !refusedWith(err, "recover seal COPY") {
		return "", cmp.Or(err, fmt.Errorf("replica %d has lost its data, and has yet voted for its own state", i))
	}
	command, err := printed(report, forLost)
	if err != nil {
		return "", err
	}
	if s.fetches() {
		command = strings.Replace(command, " COPY", " --borrowed", 1) // The host's own directory has the fetched state.
	}

	report, err = r.paste(ctx, s, i, command)
	if err == nil && s.altersCopy() != strings.Contains(report, "has been altered") {
		return "", fmt.Errorf("replica %d should warn of an altered copy, and of no other, but says: %s", i, report)
	}
	return report, err
}

// finish has each host finish. It returns the replicas that were outvoted, and will fetch the state.
func (r *run) finish(ctx context.Context, s *step, reports map[int]string) ([]int, error) {
	refusals, err := r.tryFinish(ctx, s, reports)
	if err == nil && len(refusals) == len(reports) {
		refusals, err = r.raiseVotes(ctx, s, reports, refusals)
	}
	if err != nil {
		return nil, err
	}

	outvoted := slices.Sorted(maps.Keys(refusals))
	if len(outvoted) == len(reports) {
		return nil, fmt.Errorf("%w: %w", errDisagree, refusals[outvoted[len(outvoted)-1]])
	}
	for _, i := range outvoted {
		r.observed["outvoted in a seal"]++
		command, err := printed(reports[i], forFinish)
		if err != nil {
			return nil, err
		}
		if _, err := r.paste(ctx, s, i, command+" --fetch"); err != nil {
			return nil, err
		}
	}
	return outvoted, nil
}

// tryFinish runs, on each host, the last command that its own vote has printed. It returns the refusals, which only a
// hasty seal may have.
func (r *run) tryFinish(ctx context.Context, s *step, reports map[int]string) (map[int]error, error) {
	refusals := map[int]error{}
	for _, i := range slices.Sorted(maps.Keys(reports)) {
		command, err := printed(reports[i], forFinish)
		if err != nil {
			return nil, err
		}
		_, err = r.paste(ctx, s, i, command)
		if s.hasty() && (refusedWith(err, "votes differ") || refusedWith(err, "--fetch") || refusedWith(err, "be lost")) {
			refusals[i] = err
		} else if err != nil {
			return nil, err
		}
	}
	return refusals, nil
}

// raiseVotes follows those refusals that tell a host to repeat its vote in a later epoch. If there are any, all hosts
// try to finish again. It returns the refusals that stand.
func (r *run) raiseVotes(ctx context.Context, s *step, reports map[int]string, refusals map[int]error) (
	map[int]error, error,
) {
	voters := slices.Sorted(maps.Keys(reports))
	raised := false
	for _, i := range voters {
		refusal, _ := errors.AsType[*commandError](refusals[i])
		advice := raiseAdvice.FindStringSubmatch(refusal.stderr)
		if advice == nil {
			continue
		}

		if _, err := r.paste(ctx, s, i, advice[1]); err != nil {
			return nil, err
		}
		if err := r.sendVote(s.after, i, voters...); err != nil {
			return nil, err
		}
		raised = true
	}

	if !raised {
		return refusals, nil
	}
	r.observed["epoch raised in a seal"]++
	return r.tryFinish(ctx, s, reports)
}

// standstill pauses the load, and waits until all replicas have executed the same batches.
func (r *run) standstill(ctx context.Context, m *model) error {
	if err := r.pauseLoad(ctx); err != nil {
		return err
	}

	_, err := r.await(ctx, m, func(all []*observation) string {
		for _, o := range all {
			a := &o.status
			b := &all[0].status
			if a.LastExecuted != b.LastExecuted || a.Epoch != b.Epoch {
				return fmt.Sprintf("replica %d is at batch %d of epoch %d, and replica %d at batch %d of epoch %d",
					o.index, a.LastExecuted, a.Epoch, all[0].index, b.LastExecuted, b.Epoch)
			}
		}
		return ""
	})
	return err
}

// seal seals a cluster that has all its disks. A hasty seal stops it under load, and may be refused, but it must not
// lose the last write.
func (r *run) seal(ctx context.Context, s *step) error {
	if s.hasty() {
		if err := r.orderNow(); err != nil {
			return err
		}
		err := r.stopAndSeal(ctx, s, s.kill)
		if !errors.Is(err, errDisagree) && !refusedWith(err, "be lost") {
			return err
		}
		r.observed["seal repeated"]++ // The manual says to let the replicas catch up, and to begin again.
		if err := r.start(s.before, s.before.indexes()...); err != nil {
			return err
		}
		if err := r.orderNow(); err != nil {
			return err
		}
	}
	if err := r.standstill(ctx, s.before); err != nil {
		return err
	}
	if s.staleVotes() {
		return r.sealBesideStaleVotes(ctx, s)
	}
	return r.stopAndSeal(ctx, s, false)
}

// stopAndSeal stops the cluster, and seals it with the changes of the step.
func (r *run) stopAndSeal(ctx context.Context, s *step, kill bool, lost ...int) error {
	if err := r.stop(ctx, s.before, kill, r.running(s.before)...); err != nil {
		return err
	}
	if lost != nil {
		if err := r.copyDisk(ctx, r.disk(s.before, s.before.indexes(lost...)[0]), r.cluster.Path("copy")); err != nil {
			return err
		}
	}
	if s.altersCopy() {
		if err := r.alterCopy(ctx, s); err != nil {
			return err
		}
	}

	args, err := r.sealArgs(ctx, s)
	if err != nil {
		return err
	}
	return r.beginEpoch(ctx, s, args, lost...)
}

// sealArgs returns the arguments of "pbftd recover" that make the changes of the step.
func (r *run) sealArgs(ctx context.Context, s *step) ([]string, error) {
	args := []string{"seal"}
	if s.rollsBack() && s.lost != nil {
		args = append(args, "--rollback=now")
	}
	if s.after.admin() != s.before.admin() {
		if err := r.clientKey(ctx, s.after, s.after.admin(), "admin", ""); err != nil {
			return nil, err
		}
		args = append(args, "--set=admins="+strings.Join(r.adminKeys(s.after), ","))
	}
	for _, value := range s.values {
		args = append(args, "--set="+value)
	}
	return args, nil
}

// unattended is how long the empty replicas run before their operators notice. No check depends on how far they get.
const unattended = 3 * time.Second

// sealLostDisks recovers from the loss of so many disks that no quorum is left. Service managers restart the empty
// replicas with whatever file is on their hosts.
func (r *run) sealLostDisks(ctx context.Context, s *step) error {
	if err := r.standstill(ctx, s.before); err != nil {
		return err
	}
	if err := r.stop(ctx, s.before, true, s.lost...); err != nil {
		return err
	}

	var empty []*cluster.Process
	for _, i := range s.lost {
		if err := os.RemoveAll(r.disk(s.before, i)); err != nil {
			return err
		}
		if err := r.checkLogs(); err != nil {
			return err
		}

		// With an outdated file, the replica may rightly complain or refuse to start, so it is not watched.
		r.logOf(hostName(s.before.members[i].host)).quiet = false
		p, err := r.spawn(s.before, i)
		if err != nil {
			return err
		}
		empty = append(empty, p)
	}

	if err := cluster.Sleep(ctx, unattended); err != nil {
		return err
	}
	for _, p := range empty {
		p.Kill()
	}

	if s.fetches() {
		if err := r.fetchState(ctx, s); err != nil {
			return err
		}
	}
	return r.stopAndSeal(ctx, s, s.kill && !s.fetches(), s.lost...)
}

// fetchState starts the empty replicas with a current file and a survivor's proofs, and waits until they have caught
// up.
func (r *run) fetchState(ctx context.Context, s *step) error {
	m := s.before.clone()
	proofs := filepath.Join(r.disk(m, m.indexes(s.lost...)[0]), "proofs")
	for _, i := range s.lost {
		m.members[i].file = s.number - 1
		if err := os.RemoveAll(r.disk(m, i)); err != nil {
			return err
		}
		err := copyFile(proofs, filepath.Join(r.disk(m, i), "proofs"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A cluster that has never changed has no proofs.
			return err
		}
	}

	if err := r.start(m, s.lost...); err != nil {
		return err
	}
	r.expectLoss(m, s.lost...)
	return r.standstill(ctx, m)
}
