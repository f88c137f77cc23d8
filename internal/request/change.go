package request

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// MaxSettings is the size limit of the settings of an epoch in bytes.
const MaxSettings = 32 << 10

// Change is an administrator's request for an epoch with other members or agreed values
// (docs/protocol.md section 12).
type Change struct {
	From     crypto.Digest // of the settings that it changes: of two administrators at once, one is refused
	Settings []byte        // all of the next ones, as package config encodes them
}

// AppendOp appends the operation of KindConfig.
//
// Settings that name a version get an operation code of their own. Releases without versions treat it as
// invalid in a batch, so they never execute such a change differently, and none is in their logs.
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
		if name, _ := r.Bytes(), r.Bytes(); string(name) == "rules_version" {
			return r.Err() == nil
		}
	}
	return false
}

// ConfigOp is an operation of KindConfig: a change, a vote, or else a grant.
type ConfigOp struct {
	Grant  Grant
	Change *Change
	Vote   *Vote

	// Versioned says that the change has the operation code that version 1 of the rules introduced.
	Versioned bool
}

// ParseConfigOp decodes an operation of KindConfig. Whether settings are valid is decided when they
// are executed.
//
// Its errors never become results, because a batch with such an operation is invalid. What it accepts
// must not change, though: a replica has to execute every operation in an old log.
func ParseConfigOp(op []byte) (x ConfigOp, err error) {
	if len(op) > 0 && (op[0] == opApprove || op[0] == opWithdraw) {
		x.Vote, err = parseVote(op)
		return x, err
	}
	if len(op) == 0 || op[0] != opChange && op[0] != opVersionedChange {
		x.Grant, err = ParseGrant(op)
		return x, err
	}
	r := crypto.NewReader(op[1:])
	x.Change = &Change{From: r.Digest(), Settings: r.Bytes()}
	if err := r.Done(); err != nil {
		return x, fmt.Errorf("change of the configuration: %w", err)
	}
	if n := len(x.Change.Settings); n == 0 || n > MaxSettings {
		return x, fmt.Errorf("change of the configuration: settings of %d bytes, allowed are 1 to %d", n, MaxSettings)
	}
	if x.Versioned = op[0] == opVersionedChange; x.Versioned && !namesVersion(x.Change.Settings) {
		return x, fmt.Errorf("change of the configuration: operation %d requires settings with a rules_version", opVersionedChange)
	}
	return x, nil
}
