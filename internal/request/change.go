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
func (c *Change) AppendOp(b []byte) []byte {
	return crypto.AppendBytes(append(append(b, opChange), c.From[:]...), c.Settings)
}

// ConfigOp is an operation of KindConfig: a grant or a change.
type ConfigOp struct {
	Grant  Grant
	Change *Change // nil: it is a grant
}

// ParseConfigOp decodes an operation of KindConfig. Whether settings are valid is decided when they
// are executed.
//
// Its errors never become results, because a batch with such an operation is invalid. What it accepts
// must not change, though: a replica has to execute every operation in an old log.
func ParseConfigOp(op []byte) (x ConfigOp, err error) {
	if len(op) == 0 || op[0] != opChange {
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
	return x, nil
}
