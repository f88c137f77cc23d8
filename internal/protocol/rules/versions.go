package rules

import (
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/pbft-go/pbft/crypto"
)

// Latest is the newest version of the rules that this server implements.
const Latest = 10

// TimersSince is the first version of the rules in which applications can set timers.
const TimersSince = 2

// OutputsSince is the first version of the rules in which the history tree covers all results and events.
const OutputsSince = 3

// MaxVersion is the largest version that settings may name.
const MaxVersion = 1_000_000_000

// The names of the versions in the settings.
const (
	RulesVersionName = "rules_version"
	AppVersionName   = "app_version"
)

// Versions holds the agreed versions of the service's rules and of the application's rules.
type Versions struct{ Rules, App uint64 }

// Values returns the versions as settings. A version of 0 is left out, so that the digests
// of clusters that have never raised it stay as they are.
func (v Versions) Values() (values []Value) {
	if v.Rules > 0 {
		values = append(values, Value{RulesVersionName, strconv.FormatUint(v.Rules, 10)})
	}
	if v.App > 0 {
		values = append(values, Value{AppVersionName, strconv.FormatUint(v.App, 10)})
	}
	return values
}

// NewerValues returns the settings that version 0 of the rules does not have, in canonical form and order. They precede
// all other settings. An adminQuorum of 1 is omitted, as is a version of 0.
func NewerValues(v Versions, adminQuorum int) []Value {
	if adminQuorum <= 1 {
		return v.Values()
	}
	return append(v.Values(), Value{AdminQuorumName, strconv.Itoa(adminQuorum)})
}

// IsNewer reports whether a setting is one of those that NewerValues returns.
func IsNewer(name string) bool {
	return name == RulesVersionName || name == AppVersionName || name == AdminQuorumName
}

// VersionsOf returns the versions in settings that a cluster has accepted. It ignores all
// other values, and so also works for rules that are newer than this server.
func VersionsOf(settings []byte) Versions {
	values, _ := decode(settings) // Malformed settings have no versions.
	return versionsIn(values)
}

func versionsIn(values map[string]string) (v Versions) {
	v.Rules, _ = strconv.ParseUint(values[RulesVersionName], 10, 64) // A missing version is 0.
	v.App, _ = strconv.ParseUint(values[AppVersionName], 10, 64)
	return v
}

// Check returns an error unless this server can execute batches under the versions. maxApp
// is the newest version that its application supports. The error never becomes a result.
func (v Versions) Check(maxApp uint64) error {
	const format = "the cluster uses %s %d, but this server supports only versions up to %d: replace it with %s"
	switch {
	case v.Rules > Latest:
		return fmt.Errorf(format, RulesVersionName, v.Rules, Latest, "a newer release")
	case v.App > maxApp:
		return fmt.Errorf(format, AppVersionName, v.App, maxApp, "one that has the newer application")
	}
	return nil
}

// KeepNewer adds the cluster's versions and its admin_quorum to the settings of a change that does not name a
// version, such as one in an old log. It returns malformed settings unchanged.
func KeepNewer(settings []byte, v Versions, adminQuorum int) []byte {
	values, err := decode(settings)
	if err != nil || hasVersions(values) {
		return settings
	}
	added := NewerValues(v, adminQuorum)
	b := binary.BigEndian.AppendUint32(nil, uint32(len(added)+len(values)))
	for _, x := range added {
		b = crypto.AppendString(crypto.AppendString(b, x.Name), x.Value)
	}
	return append(b, settings[4:]...)
}

// WellFormed reports whether settings are a list of distinct names with their values.
func WellFormed(settings []byte) bool {
	_, err := decode(settings)
	return err == nil
}

// hasVersions reports whether values are subject to rules other than those of version 0.
func hasVersions(values map[string]string) bool {
	_, ok := values[RulesVersionName]
	return ok
}
