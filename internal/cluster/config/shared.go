package config

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// The shared values are a cluster's members, their addresses, and the values that the replicas agree on. They can be
// changed while the cluster runs, by an ordered request. Everything else in the configuration file applies to a
// single replica or client.

// Shared returns the values that an administrator's change applies to: those of Agreed, and the replicas' addresses.
func (c *Config) Shared() []Value { return append(c.Agreed(), valuesOf(c.settings().Addresses())...) }

// EncodeValues encodes shared values in the form that is used in requests and in the replicated state.
func EncodeValues(values []Value) []byte {
	b := crypto.AppendU32(nil, uint32(len(values)))
	for _, v := range values {
		b = crypto.AppendString(crypto.AppendString(b, v.Name), v.Value)
	}
	return b
}

// DecodeValues is the inverse of EncodeValues.
func DecodeValues(b []byte) (values []Value, err error) {
	r := crypto.NewReader(b)
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		values = append(values, Value{Name: string(r.Bytes()), Value: string(r.Bytes())})
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("cannot decode the settings: %w", err)
	}
	return values, nil
}

// ParseShared decodes and validates shared values, and returns a configuration whose local values are placeholders.
// It applies the frozen rules by which replicas execute a change, not the rules for configuration files. Settings
// that a cluster has accepted therefore remain valid even if a later release would reject them in a file.
func ParseShared(id crypto.ClusterID, settings []byte) (*Config, error) {
	s, err := readShared(id, settings)
	if err != nil {
		return nil, err
	}
	return configOf(id, s), nil
}

// WithShared returns a copy of c in which the shared values are replaced by the encoded settings. Local limits are
// adjusted where they do not fit the new values.
func (c *Config) WithShared(settings []byte) (*Config, error) {
	s, err := readShared(c.ClusterID, settings)
	if err != nil {
		return nil, err
	}
	next := *c
	next.adopt(s)
	next.Notes = nil
	n := len(next.Nodes)
	next.Pipeline = min(next.Pipeline, next.Window()-next.CheckpointInterval)
	next.MaxPending = max(next.MaxPending, n*request.MaxGroup)
	next.MaxPendingBytes = max(next.MaxPendingBytes, n*next.MaxBatchBytes)
	next.ClientPendingBytes = max(next.ClientPendingBytes, next.MaxBatchBytes)
	next.StatusBudget = max(next.StatusBudget, next.MaxBatchBytes)
	return &next, nil
}

// NumReplicas returns the number of replicas, not counting those that have been removed.
func (c *Config) NumReplicas() (n int) {
	for i := range c.Nodes {
		if !c.Nodes[i].Removed {
			n++
		}
	}
	return n
}

// Differs returns the names of the keys whose shared values in c differ from the encoded settings. Any difference
// between the replicas is reported as "nodes". If the settings are invalid, the only element is the error message.
func (c *Config) Differs(settings []byte) (names []string) {
	other, err := ParseShared(c.ClusterID, settings)
	if err != nil {
		return []string{err.Error()}
	}
	if !slices.Equal(c.Nodes, other.Nodes) {
		names = append(names, keyNodes)
	}
	if !slices.Equal(c.Admins, other.Admins) {
		names = append(names, keyAdmins)
	}
	from := keysOf(other)
	for i, k := range keysOf(c) {
		if k.agreed && k.kind.text() != from[i].kind.text() {
			names = append(names, k.name)
		}
	}
	return names
}

// SetAgreed sets an agreed value, given the name of its key in the file. It refuses to lower a version, and it raises
// RulesVersion if the value requires newer rules.
func (c *Config) SetAgreed(name, value string) error {
	if name == keyAdmins {
		return c.setAdmins(value)
	}
	names := []string{keyAdmins}
	for _, k := range keysOf(c) {
		if !k.agreed && k.name == name {
			return fmt.Errorf("%q is not one of the values that all replicas agree on: "+
				"set it in each replica's configuration file, and restart that replica", name)
		}
		if !k.agreed {
			continue
		}
		if k.name != name {
			names = append(names, k.name)
			continue
		}
		read := k.kind.read
		if v, ok := k.kind.(version); ok {
			read = v.raise
		}
		if err := setKey(name, read, value); err != nil {
			return err
		}
		c.RulesVersion = c.versions().Rules
		c.noteChosen(name)
		return nil
	}
	return fmt.Errorf("%q is not one of the values that all replicas agree on, which are %s",
		name, strings.Join(names, ", "))
}

// setKey passes a value that does not come from a file to the function that reads the named key.
func setKey(name string, read func(scalar) error, value string) error {
	err := read(scalar{text: strings.TrimSpace(value), raw: value})
	switch {
	case errors.Is(err, crypto.ErrPrivateKey):
		return privateKeyError{name}
	case err != nil:
		return errors.New(describeRejection(name, strconv.Quote(value), err))
	}
	return nil
}

// setAdmins sets Admins from a comma-separated list of public keys, which may be enclosed in brackets.
func (c *Config) setAdmins(list string) error {
	var admins []string
	for i, line := range strings.Split(strings.Trim(list, "[] "), ",") {
		var key string
		if err := setKey(keyOfAdmin(i), publicKey(&key), strings.TrimSpace(line)); err != nil {
			return err
		}
		admins = append(admins, key)
	}

	// A single key that takes the place of another belongs to the same organisation.
	gone := rules.Without(c.Admins, admins)
	added := rules.Without(admins, c.Admins)
	if len(gone) == 1 && len(added) == 1 {
		c.Organisations = strings.ReplaceAll(c.Organisations, gone[0], added[0])
	}

	c.Admins = admins
	return nil
}
