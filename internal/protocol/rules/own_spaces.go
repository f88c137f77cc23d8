package rules

import "github.com/pbft-go/pbft/internal/protocol/rules/v0"

// This file holds what version 10 adds to the rules for spaces. Its numbers and texts must never change.

const (
	// OwnSpacesName is the name of the setting that holds the quota with which each organisation's space begins. It is
	// left out if the organisations get no spaces.
	OwnSpacesName = "own_spaces"
	// OwnSpacesOff stands for that absence in files and commands.
	OwnSpacesOff = "off"

	// MinOwnQuota is the lowest value of the setting.
	MinOwnQuota = kib
	// MaxOwnQuota is the highest.
	MaxOwnQuota = tib
)

// The reasons for refusing a space, or a change or a program that does not suit the spaces.
const (
	NoSuchEnding Text = "the writer \"@%s\" stands for the clients of an organisation, but none has that ending: " +
		"\"pbft org list\" shows the organisations"
	NoSpaceForNewcomer Text = "the organisation %s cannot get the space %q, because %s; choose another name, " +
		"remove a space first, or set own_spaces=off"
	PrefixTaken Text = "that overlaps the space %q"
	SpacesTaken Text = "the cluster already has %d spaces"

	LogIgnoresSpaces Text = "the application log has no keys, so a space would protect nothing: " +
		"spaces need a cluster with another state_machine, such as kv"
	ProgramIgnoresSpaces Text = "the cluster has no program that calls pbft.check_space, so a space would protect " +
		"nothing: deploy such a program first (see docs/spaces.md)"
	ProgramDropsSpaces Text = "the active program enforces the spaces, but this one never calls pbft.check_space: " +
		"add the call, or remove the spaces first (see docs/spaces.md)"
)

// QuotaRoom returns the number of bytes that the quotas may add up to in a state of limit bytes. The etcd application
// needs as much again for recent history, and begins to discard history when the state is three quarters full.
func QuotaRoom(stateMachine string, limit int) int {
	if stateMachine == "etcd" {
		return limit / 8 * 3
	}
	return limit
}

// CanOwnSpaces reports whether the setting own_spaces applies to an application. A log has no keys, and a program
// decides for itself who owns what.
func CanOwnSpaces(stateMachine string) bool {
	return stateMachine != "log" && stateMachine != ProgramApp
}

// ownSpacesValues returns the setting own_spaces, unless it is off.
func (s *Settings) ownSpacesValues() []Value {
	if s.OwnSpaces == 0 {
		return nil
	}
	return []Value{{OwnSpacesName, v0.SizeText(int64(s.OwnSpaces))}}
}

// ownSpaces takes the setting own_spaces, if the reader knows it.
func (r *strictReader) ownSpaces() (quota int) {
	if r.knowsOwnSpaces && r.has(OwnSpacesName) {
		r.field(field{OwnSpacesName, size{MinOwnQuota, MaxOwnQuota, &quota}})
	}
	return quota
}

// RefuseOwnSpaces returns the error with which versions 1 to 9 refuse settings that have own_spaces, and nil for all
// other settings. inForce is the version that decides.
func RefuseOwnSpaces(inForce uint64, settings []byte) error {
	values := ValuesOf(settings)
	r := newStrictReader(values)
	if inForce >= OwnSpacesSince || !hasVersions(values) || !r.has(OwnSpacesName) {
		return nil
	}

	r.knowsOwnSpaces = false
	_, err := r.settings()
	return err
}
