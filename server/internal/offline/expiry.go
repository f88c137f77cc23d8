package offline

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// Idempotency keys age while a cluster is down, although their callers cannot get an answer. This file tells the
// operators of a seal or a restore how to keep the keys. It uses the host's clock, so it must only ever give advice.

const (
	day = 24 * time.Hour
	// longestNotice is how long before the end of a retention the warning begins, because the votes still have to be
	// exchanged. A short retention gets half its length instead.
	longestNotice = 12 * time.Hour
	// maxNamedClients bounds the warnings about clients with retentions of their own.
	maxNamedClients = 20
)

// An Expiry describes the idempotency keys that a first state is about to lose to its age.
type Expiry struct {
	// Lapsed is set if a retention has already passed.
	Lapsed bool
	// Raise is the cluster's retention that would keep the keys. It is 0 if the current one does, or if none can.
	Raise time.Duration
	// Warnings describes the danger and its remedies. It is empty if there is none.
	Warnings []string
}

// ExpiryOf returns the expiry of the state that Seal or Restore has created. Their warnings include it.
func ExpiryOf(s *Sealed) Expiry {
	if s.expiry == nil {
		return Expiry{}
	}
	return *s.expiry
}

// ReadExpiry returns the expiry of the first state in a directory, as of now.
func ReadExpiry(dir string) (_ Expiry, err error) {
	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return Expiry{}, err
	}
	defer func() { err = errors.Join(err, i.Close()) }()

	e, loaded, err := execution.Open(setup.Engine(i.Config, i.Replica), noApplication{}, i.State)
	if err != nil {
		return Expiry{}, err
	}
	return expiryIn(e, loaded.LastTimeUS, i.Config), nil
}

// expiryIn returns the expiry of an engine's state under the next configuration. timeUS is the time of its last batch.
func expiryIn(e *execution.Engine, timeUS int64, next *config.Config) Expiry {
	limits := rules.KeyLimits{Retention: next.IdempotencyRetention}.WithDefaults()
	return judgeExpiry(time.Since(time.UnixMicro(timeUS)), limits.Retention, e.Keys().Retentions())
}

// judgeExpiry returns the expiry of a state of the given age. held has the own retention of each name that holds keys,
// or 0 for a name that has the cluster's.
func judgeExpiry(age, cluster time.Duration, held map[string]time.Duration) (x Expiry) {
	if len(held) == 0 {
		return x
	}
	endangered := func(retention time.Duration) bool { return age > retention-min(retention/2, longestNotice) }

	// No client's retention can exceed the cluster's, so that one comes first.
	if endangered(cluster) {
		x.Lapsed = age > cluster
		warning := fmt.Sprintf("this state is %s old, and %s is %s, so a write that is repeated after the recovery may "+
			"be executed twice", describeAge(age), rules.KeyRetentionName, idempotency.DurationText(cluster))
		if endangered(rules.MaxKeyRetention) {
			x.Warnings = []string{warning + "; no retention is long enough to prevent that, so tell your clients"}
			return x
		}

		// Every key gets another day. Whole days also let hosts that vote at different times arrive at the same value.
		x.Raise = min((age+cluster).Truncate(day)+2*day, rules.MaxKeyRetention)
		x.Warnings = []string{fmt.Sprintf("%s. To keep the keys for callers who return later, the new epoch needs %s. "+
			"Shorten it again once they are back, because keys take memory", warning, x.Setting())}
	}

	// A seal cannot change a client's own retention, but the new cluster keeps all keys for long enough to do so.
	names := slices.Sorted(maps.Keys(held))
	names = slices.DeleteFunc(names, func(name string) bool { return held[name] == 0 || !endangered(held[name]) })
	for i, name := range names {
		x.Lapsed = x.Lapsed || age > held[name]
		if i < maxNamedClients {
			x.Warnings = append(x.Warnings, warnOfOwnRetention(name, age, held[name], max(cluster, x.Raise)))
		}
	}
	if more := len(names) - maxNamedClients; more > 0 {
		x.Warnings = append(x.Warnings, fmt.Sprintf("%d more clients have such a retention, and need the same command", more))
	}
	return x
}

// Setting returns the argument of --set that keeps the keys. It is valid only if Raise is set.
func (x Expiry) Setting() string {
	return rules.KeyRetentionName + "=" + idempotency.DurationText(x.Raise)
}

func warnOfOwnRetention(name string, age, own, enough time.Duration) string {
	who := fmt.Sprintf("client %q has", name)
	if name == "" {
		who = "the clients have"
	}
	return fmt.Sprintf("this state is %s old, and %s set a retention of %s for idempotency keys. To keep them for "+
		"callers who return later, run this within ten minutes of the cluster's start: %s",
		describeAge(age), who, idempotency.DurationText(own), idempotency.RetentionCommand(name, enough))
}

func describeAge(age time.Duration) string {
	if age < 90*time.Second {
		return age.Round(time.Second).String()
	}
	return idempotency.Roughly(age)
}
