package program

import (
	"maps"
	"slices"
)

// Signatures returns the name and the parameters of each function of the module pbft.
func Signatures(language uint64) []string { return slices.Sorted(maps.Keys(membersIn(language))) }
