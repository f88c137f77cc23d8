package app

import (
	"maps"
	"slices"
)

// Signatures returns the name and the parameters of each function of the module pbft.
func Signatures() []string { return slices.Sorted(maps.Keys(members)) }
