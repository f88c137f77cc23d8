package request

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// MaxSettings is the maximum size of an epoch's encoded settings, in bytes.
const MaxSettings = 32 << 10

// Change is an administrator's request for a new epoch with different members or agreed values (epochs.md
// section 12).
type Change struct {
	// From is the digest of the settings that the change is based on. If two administrators make changes concurrently,
	// the second is refused because its digest is out of date.
	From crypto.Digest
	// Settings holds the complete new settings, as encoded by package config.
	Settings []byte
}

// AppendOp appends the change to b, encoded as an operation of KindConfig.
//
// Settings that name a version use a separate operation code. Releases that predate versions treat a batch with that
// code as invalid, so they never execute such a change differently, and their logs never contain one.
func (c *Change) AppendOp(b []byte) []byte {
	code := byte(opChange)
	if namesVersion(c.Settings) {
		code = opVersionedChange
	}
	return crypto.AppendBytes(append(append(b, code), c.From[:]...), c.Settings)
}

// namesVersion reports whether encoded settings have a value for the version of the rules.
func namesVersion(settings []byte) bool {
	r := crypto.NewReader(settings)
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		name := r.Bytes()
		_ = r.Bytes() // the setting's value
		if string(name) == "rules_version" {
			return r.Err() == nil
		}
	}
	return false
}

// ConfigOp is a decoded operation of KindConfig. It is a grant or a revocation unless one of its pointers is set.
type ConfigOp struct {
	Note
	Grant   Grant
	Change  *Change
	Vote    *Vote
	Space   *Space
	Program *Program

	// Revision is the revision of the name that a grant replaces, or nil if it cites none.
	Revision *uint64

	// Versioned is true if the change uses the operation code that was introduced by version 1 of the rules.
	Versioned bool
}

// IsGrant reports whether x is a grant or a revocation.
func IsGrant(x *ConfigOp) bool {
	return x.Change == nil && x.Vote == nil && x.Space == nil && x.Program == nil
}

// ParseConfigOp decodes an operation of KindConfig. It does not validate the settings of a change, which happens when
// the change is executed.
//
// Its errors never become results, because a batch that contains a malformed operation is invalid. Even so, the set
// of operations that it accepts must not shrink, because a replica has to execute every operation in an old log.
func ParseConfigOp(op []byte) (x ConfigOp, err error) {
	if len(op) > 0 && op[0] == opRescue {
		op = op[1:]
	}
	x.Note, op = cutNote(op)
	if len(op) > 0 && op[0] == opProgram {
		x.Program, err = parseProgram(op)
		return x, err
	}
	if len(op) > 0 && isSpaceOp(KindConfig, op[0]) {
		x.Space, err = ParseSpace(op)
		return x, err
	}
	if len(op) > 0 && (op[0] == opApprove || op[0] == opWithdraw || op[0] == opReject) {
		x.Vote, err = parseVote(op)
		return x, err
	}
	if len(op) > 0 && op[0] == opCitingGrant {
		x.Grant, x.Revision, err = parseCitingGrant(op)
		return x, err
	}
	if len(op) == 0 || (op[0] != opChange && op[0] != opVersionedChange) {
		x.Grant, err = ParseGrant(op)
		return x, err
	}
	r := crypto.NewReader(op[1:])
	x.Change = &Change{From: r.Digest(), Settings: r.Bytes()}
	if err := r.Done(); err != nil {
		return x, fmt.Errorf("change of the configuration: %w", err)
	}
	if n := len(x.Change.Settings); n == 0 || n > MaxSettings {
		return x, fmt.Errorf("change of the configuration: the settings are %d bytes long, but must have between 1 and %d "+
			"bytes", n, MaxSettings)
	}
	x.Versioned = op[0] == opVersionedChange
	if x.Versioned && !namesVersion(x.Change.Settings) {
		return x, fmt.Errorf("change of the configuration: operation %d requires settings with a rules_version",
			opVersionedChange)
	}
	return x, nil
}
