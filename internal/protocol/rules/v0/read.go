// Package v0 validates settings under version 0 of the rules.
//
// The package is frozen, and nobody needs to read it unless an old log fails to replay. Refusals are hashed into the
// replicated state, so it refuses exactly what release 0.1 refused, in the same words and in the same order. That
// release loaded the settings as a YAML file, which is why this code reproduces the quirks of a YAML library.
//
// The package has its own copy of the settings and their limits, so that new versions of the rules never touch it.
// Later versions have kept its syntax of hosts, keys and sizes, and call [IsHost], [IsKey], [ParseSize] and [SizeText].
package v0

import (
	"maps"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/crypto"
)

// Read validates settings that are given by name. Missing addresses are replaced by placeholders. The message of its
// error becomes part of a result.
func Read(cluster crypto.ClusterID, values map[string]string) (*Settings, error) {
	n, err := strconv.Atoi(values["replicas"])
	if err != nil || n < 1 || n > maxReplicas {
		return nil, badReplicas.err(values["replicas"], maxReplicas)
	}
	in := newInput(cluster, values, n)
	if err := in.rereadMultiline(); err != nil {
		return nil, err
	}
	v := validator{in: in, settings: defaults()}
	v.readValues()
	if len(v.problems) == 0 {
		v.checkCombinations()
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	if err := checkCanonical(v.settings, values); err != nil {
		return nil, err
	}
	return v.settings, nil
}

// checkCanonical refuses values that are missing, unknown, or not in canonical form. Equal settings thus have equal
// digests.
func checkCanonical(s *Settings, values map[string]string) error {
	unknown := maps.Clone(values)
	for _, v := range s.agreed() {
		if values[v.name] != v.value {
			return valueNotCanonical.err(v.name, values[v.name], v.value)
		}
		delete(unknown, v.name)
	}
	for _, v := range s.addresses() {
		if have, ok := values[v.name]; ok && have != v.value {
			return addressNotCanonical.err(v.name, have, v.value)
		}
		delete(unknown, v.name)
	}
	if len(unknown) > 0 {
		return unknownName.err(slices.Min(slices.Collect(maps.Keys(unknown))))
	}
	return nil
}
