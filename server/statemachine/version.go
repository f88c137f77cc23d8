package statemachine

// Versioned is implemented by applications whose rules have changed since their first release.
//
// The replicas agree on one version, the setting app_version, which an administrator raises once they have been
// upgraded. It changes between two batches, at the same point on every replica. An application must preserve
// the behaviour of every earlier version, because it executes old batches again when it replays its log. An
// application that does not implement Versioned supports only version 0.
//
// The application is not notified when the version changes. If the new version stores data differently, convert each
// entry when Apply touches it, or convert them all in its first batch, and record in the state that this is done. Read
// and Restored get the version of the next batch from [VersionOf], so they may see the new version before any data has
// been converted.
type Versioned interface {
	// MaxVersion returns the newest version that this program supports. It must be constant, and
	// may be called from any goroutine. A replica halts rather than use a newer version.
	MaxVersion() uint64
}

// MaxVersion returns the newest version that an application supports.
func MaxVersion(sm StateMachine) uint64 {
	if v, ok := sm.(Versioned); ok {
		return v.MaxVersion()
	}
	return 0
}

// VersionOf returns the agreed version of the application, for the state that a replica has
// passed to Apply, Read or Restored. In Apply it equals Batch.Version, and otherwise it is the
// version of the next batch. It returns 0 for a state without an AppVersion method.
func VersionOf(st View) uint64 {
	if v, ok := find[interface{ AppVersion() uint64 }](st); ok {
		return v.AppVersion()
	}
	return 0
}

// RulesVersionOf is like [VersionOf], but returns the version of the service's rules, the setting rules_version. The
// built-in applications follow it, so an application that passes them a state of its own should give that state a
// RulesVersion method. It returns 0 for a state without one.
func RulesVersionOf(st View) uint64 {
	if v, ok := find[interface{ RulesVersion() uint64 }](st); ok {
		return v.RulesVersion()
	}
	return 0
}

// AtVersion returns a state for which VersionOf reports the given version. It is meant for the
// tests of an application.
func AtVersion(st State, version uint64) State { return versionedState{State: st, version: version} }

type versionedState struct {
	State
	version uint64
}

func (s versionedState) AppVersion() uint64 { return s.version }
func (s versionedState) unwrap() View       { return s.State }
