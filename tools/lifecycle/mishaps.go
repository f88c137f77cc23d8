//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds the seals in which one member does the wrong thing, by mistake or on purpose. Neither may harm the
// others.

// sealBesideStaleVotes lets all hosts vote, and one operator go home. The others give that seal up, answer another
// write, and seal again. The first one then finishes with the votes that it was sent the day before.
func (r *run) sealBesideStaleVotes(ctx context.Context, s *step) error {
	all := s.after.indexes()
	late := all[len(all)-1]
	others := s.after.indexes(late)

	args, err := r.sealArgs(ctx, s)
	if err != nil {
		return err
	}
	if err := r.stop(ctx, s.before, false, all...); err != nil {
		return err
	}
	stale, err := r.vote(ctx, s, args, all, nil)
	if err != nil {
		return err
	}

	if err := r.carryOnWithout(ctx, s, late); err != nil {
		return err
	}
	reports, err := r.vote(ctx, s, args, others, nil)
	if err != nil {
		return err
	}
	if err := r.finishAndStart(ctx, s, reports); err != nil {
		return err
	}

	finish, err := printed(stale[late], forFinish)
	if err != nil {
		return err
	}
	if _, err := r.paste(ctx, s, late, finish); err != nil {
		return err
	}
	if err := r.changePrimaryBeside(ctx, s, late); err != nil {
		return err
	}
	return r.follow(ctx, s, late, finish+" --fetch")
}

// carryOnWithout has the other hosts throw their votes away, and run the old cluster for one more write.
func (r *run) carryOnWithout(ctx context.Context, s *step, late int) error {
	others := s.before.indexes(late)
	for _, i := range others {
		if err := removeAll(r.onHost(s.before.members[i].host, "*.vote")); err != nil {
			return err
		}
	}

	if err := r.start(s.before, others...); err != nil {
		return err
	}
	if err := r.orderNow(); err != nil {
		return err
	}
	if err := r.standstill(ctx, s.before); err != nil {
		return err
	}
	return r.stop(ctx, s.before, false, others...)
}

// changePrimaryBeside starts a replica that has finished another seal, and replaces the primary of the others. A view
// change is where its certificate would reach them.
func (r *run) changePrimaryBeside(ctx context.Context, s *step, stray int) error {
	m := s.after
	p, err := r.spawnAs(m, stray, fmt.Sprint("stray-", s.number)) // It may rightly halt, so its log is not checked.
	if err != nil {
		return err
	}
	defer p.Kill()

	// The cluster may need the primary for its quorum, but one that has proposed gives up its view when it restarts.
	proposed, err := r.makePrimaryPropose(ctx, s, stray)
	if err != nil {
		return err
	}
	old := proposed.status
	if err := r.stop(ctx, m, true, old.Primary); err != nil {
		return err
	}
	if err := r.start(m, old.Primary); err != nil {
		return err
	}
	if err := r.submit(ctx, m, s.number, commandClient); err != nil {
		return err
	}

	_, err = r.await(ctx, m, func(all []*observation) string {
		if all[0].status.View <= old.View {
			return fmt.Sprintf("the replicas are still in view %d", old.View)
		}
		return ""
	})
	return err
}

// makePrimaryPropose submits writes until one begins and ends in the same view, whose primary has therefore proposed.
// It returns what a replica reports in that view.
func (r *run) makePrimaryPropose(ctx context.Context, s *step, stray int) (last *observation, err error) {
	err = cluster.Poll(ctx, pollInterval, r.patience, func() (string, error) {
		if err := r.submit(ctx, s.after, s.number, commandClient); err != nil {
			return "", err
		}
		all, err := r.await(ctx, s.after, func(all []*observation) string {
			if status := all[0].status; status.State != cluster.Normal || status.Primary == stray {
				return "the replicas have no primary"
			}
			return ""
		})
		if err != nil {
			return "", err
		}

		before := last
		last = all[0]
		if before == nil || before.status.View != last.status.View {
			return "the view changes during every write", nil
		}
		return "", nil
	})
	return last, err
}

// follow gives a host the votes with which the others have finished, runs a command on it, and starts its replica.
func (r *run) follow(ctx context.Context, s *step, i int, command string) error {
	m := s.after
	if err := removeAll(r.onHost(m.members[i].host, "*.vote")); err != nil {
		return err
	}
	for _, from := range m.indexes(i) {
		if err := r.sendVote(m, from, i); err != nil {
			return err
		}
	}

	if _, err := r.paste(ctx, s, i, command); err != nil {
		return err
	}
	if err := removeAll(r.disk(m, i) + ".old-*"); err != nil {
		return err
	}

	defer r.expectLoss(m, i)
	return r.start(m, i)
}

// alterCopy rewrites an old entry in the copy that a survivor lends, and recomputes its checksums. If the borrowers
// took it over, they would be enough to convince the follower in checkHistory.
func (r *run) alterCopy(ctx context.Context, s *step) error {
	copied := r.cluster.Path("copy")
	forger, err := r.fixture(ctx, s.after, "forger")
	if err != nil {
		return err
	}
	batch, err := r.execute(ctx, r.dir, forger, copied)
	if err != nil {
		return err
	}

	_, err = r.execute(ctx, r.dir, r.program(s.after, "pbftd"), "check", copied)
	if want := "at batch " + strings.TrimSpace(batch); !refusedWith(err, want) {
		return fmt.Errorf("the check of an altered copy should fail %s, but its result is: %w", want, err)
	}
	return nil
}

// removeAll removes everything that matches a pattern.
func removeAll(pattern string) error {
	names, err := filepath.Glob(pattern)
	for i := 0; err == nil && i < len(names); i++ {
		err = os.RemoveAll(names[i])
	}
	return err
}
