package rules

import (
	"encoding/binary"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// Fixed holds the values that cannot change while a cluster runs.
type Fixed struct {
	Cluster      crypto.ClusterID
	StateMachine string
	ClientAuth   string
	Epoch        uint64 // the epoch of the configuration file
}

// ReadChange validates the encoded settings that an administrator asks for, under version 1 if
// they name a version of the rules and under version 0 otherwise. The message of its error
// becomes part of the request's result.
func ReadChange(fixed Fixed, settings []byte) (*Settings, error) {
	values, err := decode(settings)
	if err != nil {
		return nil, err
	}
	var s *Settings
	if hasVersions(values) {
		s, err = readVersioned(values, false)
	} else {
		s, err = readVersion0(fixed.Cluster, values)
	}
	switch {
	case err != nil:
		return nil, err
	case s.StateMachine != fixed.StateMachine:
		return nil, stateMachineFixed.In(s.Versions.Rules).Err(fixed.StateMachine)
	case s.ClientAuth != fixed.ClientAuth:
		return nil, clientAuthFixed.In(s.Versions.Rules).Err(fixed.ClientAuth)
	case s.Epoch != fixed.Epoch:
		return nil, epochFixed.In(s.Versions.Rules).Err(fixed.Epoch)
	}
	return s, nil
}

// Read decodes and validates settings, without regard to the cluster's current ones.
func Read(cluster crypto.ClusterID, settings []byte) (*Settings, error) {
	values, err := decode(settings)
	if err != nil {
		return nil, err
	}
	return ReadValues(cluster, values)
}

// ReadValues validates settings that are given by name. Addresses may be missing, as they
// are in a data directory, and are then replaced by placeholders.
//
// Settings that name a newer version of the rules than this program implements are accepted as long as they use no
// new features, so that clients keep working. A caller that executes batches must call [Versions.Check].
func ReadValues(cluster crypto.ClusterID, values map[string]string) (*Settings, error) {
	if !hasVersions(values) {
		return readVersion0(cluster, values)
	}
	s, err := readVersioned(values, true)
	if v := versionsIn(values); err != nil && v.Rules > Latest {
		return nil, fmt.Errorf("%w (%w)", v.Check(v.App), err)
	}
	return s, err
}

// decode returns the values of encoded settings by name.
func decode(settings []byte) (map[string]string, error) {
	d := decoder{rest: settings}
	values := map[string]string{}
	count := d.length()
	for i := uint64(0); i < count && d.err == nil; i++ {
		name := string(d.take(d.length()))
		values[name] = string(d.take(d.length()))
	}
	switch {
	case d.err != nil:
		return nil, d.err
	case len(d.rest) > 0:
		return nil, settingsLong.Err(len(d.rest))
	case uint64(len(values)) != count:
		return nil, nameTwice.Err()
	}
	return values, nil
}

// decoder reads canonical bytes as crypto.Reader does, but fails with the frozen texts.
type decoder struct {
	rest []byte
	err  error // the first error
}

func (d *decoder) take(n uint64) (b []byte) {
	if d.err == nil && n > uint64(len(d.rest)) {
		d.err = settingsShort.Err(len(d.rest), n)
	}
	if d.err == nil {
		b, d.rest = d.rest[:n], d.rest[n:]
	}
	return b
}

func (d *decoder) length() uint64 {
	b := d.take(4)
	if d.err != nil {
		return 0
	}
	return uint64(binary.BigEndian.Uint32(b))
}
