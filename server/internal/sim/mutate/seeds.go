package main

import (
	"fmt"
	"os"
	"strings"
)

// seedsFile records, for each mutation that has no scenario, a seed that catches it.
const seedsFile = "server/internal/sim/mutate/seeds.txt"

const seedsHeader = "# The seed that catches each mutation. Written by: go run ./server/internal/sim/mutate -update\n"

// readSeeds returns the seeds in a file, by the id of their mutation.
func readSeeds(name string) (map[string]uint64, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("%w; run this command from the root of the repository", err)
	}
	seeds := make(map[string]uint64)
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		var id string
		var seed uint64
		if _, err := fmt.Sscan(line, &id, &seed); err != nil {
			return nil, fmt.Errorf("%s: a line must hold a mutation's id and a seed, got %q", name, line)
		}
		seeds[id] = seed
	}
	return seeds, nil
}

// writeSeeds writes the seeds in the order of the mutations, and drops those that no mutation uses.
func writeSeeds(name string, seeds map[string]uint64) error {
	text := []byte(seedsHeader)
	for _, m := range mutations {
		if seed, ok := seeds[m.id]; ok && m.scenario == "" {
			text = fmt.Appendf(text, "%s %d\n", m.id, seed)
		}
	}
	return os.WriteFile(name, text, 0o644)
}
