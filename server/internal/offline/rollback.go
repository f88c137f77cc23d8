package offline

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file holds the fourth rule of a recovery (docs/internals/recovery.md): one that may lose answered writes is a
// rollback. What a rollback does to the state depends only on the data and the plan.

const (
	// MaxBarred is the number of keys that one rollback can bar, which keeps a vote below a megabyte.
	MaxBarred = 10_000
	// maxAge is the age at which a voter refuses the time of a rollback.
	maxAge = 24 * time.Hour
)

// A basis says what a host knows about the data that it seals.
type basis struct {
	copied  bool // copied is set unless the data is the host's own.
	chosen  bool // chosen is set if the operator has chosen where the log ends, or to execute it again.
	damaged bool
	drops   bool // drops is set if the state lacks batches of the log.
	changed bool // changed is set if a batch has given other answers than before.

	voters, staying int // These count the old voters, and those of them that the plan keeps.
}

// doubt says why a vote for this data cannot show that the state has every answered write. It returns "" if it can.
func (s basis) doubt() string {
	switch {
	case s.copied:
		return "the data is not this replica's own"
	case s.damaged:
		return "the log is damaged"
	case s.drops:
		return "the state lacks batches that may have been answered"
	case s.changed:
		return "some answers have changed"
	case s.chosen:
		return "--up-to and --replay can take answers back"
	case s.staying < protocol.Quorum(s.voters):
		return fmt.Sprintf("only %d of the %d voters stay, which is less than a quorum", s.staying, s.voters)
	}
	return ""
}

// CheckTime returns an error if a host whose clock shows now must not vote for a rollback with the time t. last is the
// time of the last rollback that the host knows of.
//
// The floor must rise by more than any counter has since then, so whoever proposes t must not be able to take away
// more than half of that time. A floor from the future would lie above that of the next rollback.
func CheckTime(t, last, now time.Time) error {
	switch {
	case t.After(now):
		return fmt.Errorf("the rollback's time, %s, is ahead of this host's clock, which shows %s: correct whichever "+
			"clock is wrong, or wait", FormatTime(t), FormatTime(now))
	case now.Sub(t) > maxAge:
		return fmt.Errorf("the rollback's time, %s, is over a day old by this host's clock, which shows %s: %w",
			FormatTime(t), FormatTime(now), errBeginAgain)
	case !now.After(last):
		return fmt.Errorf("the last rollback, at %s, is not in the past by this host's clock, which shows %s, so "+
			"numbers would repeat: correct the clock, or wait", FormatTime(last), FormatTime(now))
	case !t.After(last) || t.Sub(last) < now.Sub(t):
		return fmt.Errorf("the rollback's time, %s, is nearer to the last rollback, at %s, than to this host's clock, "+
			"so numbers could repeat: %w", FormatTime(t), FormatTime(last), errBeginAgain)
	}
	return nil
}

// errBeginAgain ends the errors that only a new time mends. How to choose one depends on the command.
var errBeginAgain = errors.New("begin again")

// FormatTime returns the time of a rollback as the commands show and take it.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// An Outcome describes the state after a rollback.
type Outcome struct {
	Time  time.Time
	Floor int64
	// Doubt says why a seal has become a rollback. It is empty in a restore, and if it is one only by the operator's wish.
	Doubt string

	Config  *config.Config  // Config is the configuration with which the state begins.
	Grants  []request.Grant // Grants holds the grants that are in force.
	Revoked []request.Grant // Revoked holds those whose keys the plan has barred.
	Voided  []string        // Voided holds the ids of the proposals that were open.

	HasSpaces bool // HasSpaces is set if the state has spaces, so that an administrator's key cannot write.

	// These are etcd's revisions before and after. They are 0 under any other application.
	OldRevision, Revision int64

	barred []string
	past   past
}

// A past describes the state that a rollback begins with.
type past struct {
	cluster  crypto.ClusterID
	settings []byte // settings holds its latest agreed values.
	last     uint64 // last is its last batch.
	acts     []request.Act
	rollback rules.Rollback

	// formerAdmins holds keys that the administrators have had at some time. Rules without a trail leave no other trace.
	formerAdmins []string
}

// admins returns the state's administrators.
func (p past) admins() (keys []string) {
	for name, value := range rules.ValuesOf(p.settings) {
		if strings.HasPrefix(name, "admins[") {
			keys = append(keys, value)
		}
	}
	return keys
}

// pastOf describes the state of an engine, which must not have recorded the recovery yet.
func pastOf(e *execution.Engine, cluster crypto.ClusterID, settings []byte) past {
	return past{
		cluster: cluster, settings: settings, last: e.LastExecuted(), acts: allActs(e), rollback: e.LastRollback(),
	}
}

// OutcomeOf returns the outcome of the recovery that has led to s, or nil if it is not a rollback.
func OutcomeOf(s *Sealed) *Outcome { return s.outcome }

// rollBack carries out a rollback, once the engine has recorded the seal or the restore. bar holds public keys.
func rollBack(e *execution.Engine, from past, next *config.Config, at time.Time, bar []string) (*Outcome, error) {
	o := &Outcome{Time: at, Config: next, past: from}
	var keys []request.Key
	for _, text := range bar {
		key, err := crypto.ParsePublicKey(text)
		if err != nil {
			return nil, fmt.Errorf("a key to bar is %w", err)
		}
		keys = append(keys, request.Key(key))
		o.barred = append(o.barred, crypto.FormatPublicKey(key))
	}

	for _, p := range e.Proposals(false) {
		if p.State == request.ProposalOpen {
			o.Voided = append(o.Voided, p.ID().String())
		}
	}
	o.Revoked = slices.DeleteFunc(grantsInForce(e), func(g request.Grant) bool { return !slices.Contains(keys, g.Key) })

	e.RollBack(at.UnixMicro(), keys...)
	o.Floor = e.LastRollback().Floor()
	o.Grants = grantsInForce(e)
	o.HasSpaces = e.HasSpaces()

	if next.StateMachine == etcdName {
		e.EditEntries(func(st statemachine.State, dateUS int64) {
			o.OldRevision, o.Revision = etcd.RollBack(st, o.Floor, rules.FloorAt(dateUS))
		})
	}
	return o, nil
}

// etcdName is the state_machine of a cluster that serves etcd's API.
const etcdName = "etcd"

func grantsInForce(e *execution.Engine) []request.Grant {
	return slices.DeleteFunc(e.Grants(), func(g request.Grant) bool { return g.Rights == 0 })
}

// allActs returns the audit trail, or what it would begin with if the rules keep none.
func allActs(e *execution.Engine) (acts []request.Act) {
	for page, _ := e.Acts(0); len(page) > 0; page, _ = e.Acts(uint64(len(acts))) {
		acts = append(acts, page...)
	}
	return acts
}
