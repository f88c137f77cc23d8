package command

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// A recovery that may lose answered writes is a rollback (docs/internals/recovery.md). This file holds what its plan
// says about that, and how the hosts arrive at the same.

// A rollbackPlan is the part of a plan that makes it a rollback. It is zero in any other.
type rollbackPlan struct {
	TimeUS int64
	Barred string // Barred holds the public keys that no client may have any more, sorted and separated by spaces.
}

func newRollbackPlan(at time.Time, bar []string) rollbackPlan {
	keys := slices.Compact(slices.Sorted(slices.Values(bar)))
	return rollbackPlan{TimeUS: at.UnixMicro(), Barred: strings.Join(keys, " ")}
}

func (p rollbackPlan) rollsBack() bool  { return p.TimeUS != 0 }
func (p rollbackPlan) time() time.Time  { return time.UnixMicro(p.TimeUS) }
func (p rollbackPlan) barred() []string { return strings.Fields(p.Barred) }

// flags returns, for a shell, the flags that ask for this plan.
func (p rollbackPlan) flags() string {
	if !p.rollsBack() {
		return ""
	}
	return " --rollback " + offline.FormatTime(p.time()) + repeatFlag("bar-key", p.barred())
}

// repeatFlag returns a flag once for each of the values, for a shell.
func repeatFlag(name string, values []string) string {
	var words strings.Builder
	for _, value := range values {
		words.WriteString(" --" + name + " " + escape.ShellWord(value))
	}
	return words.String()
}

// against says how another vote's plan differs from this host's.
func (p rollbackPlan) against(mine rollbackPlan) string {
	switch {
	case !p.rollsBack():
		return "it is not for a rollback"
	case p.TimeUS != mine.TimeUS:
		return "it is for a rollback at " + offline.FormatTime(p.time())
	}
	return fmt.Sprintf("it bars other keys, %d in all", len(p.barred()))
}

// rollbackFlags holds the flags of a command that votes.
type rollbackFlags struct {
	at        time.Time // at is zero unless the operator has given a time.
	bar, keep []string
	newer     []string
}

func (f *rollbackFlags) defineRollback(fs *pflag.FlagSet, usage string) {
	fs.Func("rollback", usage, func(arg string) (err error) {
		if arg == "now" {
			f.at = present()
			return nil
		}
		if f.at, err = time.Parse(time.RFC3339, arg); err != nil || f.at.UnixMicro() <= 0 {
			return errors.New("it must be now, or the time that the first voter's command has printed")
		}
		f.at = f.at.Truncate(time.Microsecond)
		return nil
	})

	defineKeys := func(name string, keys *[]string, usage string) {
		fs.Func(name, usage+"; may be repeated", func(arg string) error {
			key, err := crypto.ParsePublicKey(arg)
			if err != nil {
				return fmt.Errorf("it is %w", err)
			}
			if len(*keys) == offline.MaxBarred {
				return fmt.Errorf("it may be given at most %d times; revoke the other clients afterwards", offline.MaxBarred)
			}
			*keys = append(*keys, crypto.FormatPublicKey(key))
			return nil
		})
	}
	defineKeys("bar-key", &f.bar, "revoke the client that has this public `KEY`, and never grant the key again")
	defineKeys("keep-key", &f.keep, "let this public `KEY` come back, although this host knows it to be revoked")

	fs.StringSliceVar(&f.newer, "newer", nil, "also look for revocations in these later `RECORD,…`: "+
		`data directories, backups or the output of "pbft audit --json"`)
}

// ownFlags returns, for a shell, those of the flags that concern only this host.
func (f *rollbackFlags) ownFlags() string {
	return repeatFlag("newer", f.newer) + repeatFlag("keep-key", f.keep)
}

// present returns the time for a new rollback.
func present() time.Time { return time.Now().Truncate(time.Millisecond) }

// proposeTime returns the time for a rollback in a cluster, if the operator has given none. A vote that is repeated
// keeps its time, and so its epoch.
func (r *recovery) proposeTime(cluster crypto.ClusterID) time.Time {
	if last := r.lastPlan; last.Cluster == cluster && last.rollsBack() && r.acceptsTime(last.time()) {
		return last.time()
	}
	return present()
}

func (r *recovery) acceptsTime(t time.Time) bool {
	return offline.CheckTime(t, r.lastRollback(), time.Now()) == nil
}

// lastRollback returns the time of the last rollback that this host has finished. Its file may have gone back to an
// earlier cluster since, or be all that is left.
func (r *recovery) lastRollback() time.Time {
	last := time.UnixMicro(r.places.lastRollbackUS())
	if drawn, ok := timeInID(r.own.ClusterID); ok && drawn.After(last) && drawn.Before(time.Now()) {
		return drawn
	}
	return last
}

// jointRollback returns the rollback on which some votes can agree: it has the latest time that this host accepts, and
// bars every key that any of them bars.
func (r *recovery) jointRollback(votes []*ballot) rollbackPlan {
	var latest time.Time
	var bar []string
	for _, b := range votes {
		p := b.plan.rollbackPlan
		if p.rollsBack() && p.time().After(latest) && r.acceptsTime(p.time()) {
			latest = p.time()
		}
		bar = append(bar, p.barred()...)
	}

	if latest.IsZero() {
		latest = present()
	}
	return newRollbackPlan(latest, bar)
}

// The id that a restore draws ends in its time, so that the other hosts need only one flag. The rest is random.
const idTimeAt = len(crypto.ClusterID{}) - 8

func putTimeInID(id *crypto.ClusterID, t time.Time) {
	binary.BigEndian.PutUint64(id[idTimeAt:], uint64(t.UnixMicro()))
}

// timeInID returns the time in an id. It reports false for nearly all ids that a restore has not drawn.
func timeInID(id crypto.ClusterID) (time.Time, bool) {
	us := binary.BigEndian.Uint64(id[idTimeAt:])
	t := time.UnixMicro(int64(us))
	return t, us%1000 == 0 && t.Year() >= 2000 && t.Year() < 2100
}

// The plan of a rollback travels in a block of its own, so that a release which does not know it can still follow the
// quorum with --fetch. Removing the block gains nothing, because the vote is for a state that contains the rollback.
const (
	rollbackType            = "PBFT VOTE ROLLBACK"
	tagRollback  crypto.Tag = "pbft1/rollback\x00"
)

// signRollback returns the last block of a vote for a rollback.
func (b *ballot) signRollback(signer crypto.Signer) []byte {
	content := crypto.AppendString(crypto.AppendU64(nil, uint64(b.plan.TimeUS)), b.plan.Barred)
	signature := signer.Sign(b.plan.Cluster, tagRollback, b.statement(content))
	return crypto.AppendBytes(crypto.AppendBytes(nil, content), signature[:])
}

// readRollback verifies the block that came with a ballot, and adds it to the ballot's plan.
func (b *ballot) readRollback(data []byte) error {
	content, err := b.readSigned(tagRollback, data)
	if err != nil {
		return err
	}

	in := crypto.NewReader(content)
	p := rollbackPlan{TimeUS: int64(in.U64()), Barred: string(in.Bytes())}

	// The keys end up in commands that the operator pastes.
	isMalformed := func(text string) bool {
		key, err := crypto.ParsePublicKey(text)
		return err != nil || crypto.FormatPublicKey(key) != text
	}
	keys := p.barred()
	isCanonical := p.TimeUS > 0 && p == newRollbackPlan(p.time(), keys)
	if in.Done() != nil || !isCanonical || len(keys) > offline.MaxBarred || slices.ContainsFunc(keys, isMalformed) {
		return errors.New("its plan for a rollback is malformed")
	}
	b.plan.rollbackPlan = p
	return nil
}
