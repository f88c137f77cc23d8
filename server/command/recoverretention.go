package command

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// Package offline warns if a recovery outlasts the retention of idempotency keys, and names the setting that keeps
// them. This file adds the command that applies the setting, which depends on how far the recovery has got.

// adviseVoteForKeys prints the vote that would keep the keys in s, in place of this host's vote for a plan. It names
// the next epoch, so that hosts which have not voted yet match those which have.
func (r *recovery) adviseVoteForKeys(s *offline.Sealed, p plan) {
	expiry := offline.ExpiryOf(s)
	if expiry.Raise == 0 {
		return
	}

	fmt.Fprintf(r.stderr, "To keep the idempotency keys, agree on that setting with the others, and vote again:\n"+
		"  %s %s --epoch %d%s%s --set %s%s >NAME.vote\n",
		r.names.Self, r.command, p.Epoch+1, r.words, p.flags(), expiry.Setting(), r.here)
}

// warnOfLapsedKeys warns if the state that this host has just put in place has outlasted a retention.
func (r *recovery) warnOfLapsedKeys() {
	expiry, err := offline.ReadExpiry(r.live)
	if err != nil {
		r.warnAll([]string{"cannot check whether the idempotency keys in the new state have expired: " + err.Error()})
	}
	if !expiry.Lapsed {
		return
	}

	r.warnAll(expiry.Warnings)
	if expiry.Raise != 0 {
		fmt.Fprintf(r.stderr, "That works only until a quorum has started. To keep the idempotency keys, everybody "+
			"finishes, leaves the replica stopped, and then seals once more with the same setting:\n"+
			"  %s recover seal --set %s%s >NAME.vote\n", r.names.Self, expiry.Setting(), r.here)
	}
}

// adviseRestoreForKeys says how to keep the keys in a whole cluster that has been restored into dir.
func (p *program) adviseRestoreForKeys(done *offline.Restored, dir string, dryRun bool) {
	expiry := offline.ExpiryOf(done.Replicas[0])
	if expiry.Raise == 0 {
		return
	}

	var first string
	if !dryRun {
		first = "delete " + escape.ShellWord(dir) + " before you start it, and "
	}
	fmt.Fprintf(p.stderr, "To keep the idempotency keys, %srun \"%s recover restore\" with the same arguments and "+
		"--set %s\n", first, p.names.Self, expiry.Setting())
}
