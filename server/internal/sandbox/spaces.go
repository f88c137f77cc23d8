package sandbox

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/statemachine"
)

// SetSpace adds a space, or replaces the one with the same prefix.
func (s *Sandbox) SetSpace(space statemachine.Space) error {
	old, generation := s.Store.Spaces()
	spaces := statemachine.Spaces{space}
	for _, other := range old {
		if other.Prefix == space.Prefix {
			continue
		}
		if strings.HasPrefix(other.Prefix, space.Prefix) || strings.HasPrefix(space.Prefix, other.Prefix) {
			return rules.SpacesOverlap.Err(space.Prefix, other.Prefix)
		}
		spaces = append(spaces, other)
	}

	slices.SortFunc(spaces, func(a, b statemachine.Space) int { return strings.Compare(a.Prefix, b.Prefix) })
	s.Store.SetSpaces(spaces, generation+1)
	return nil
}

// loadSpaces puts the spaces of a backup into force. They are in consecutive system entries, whose keys are fixed by
// the rules.
func (s *Sandbox) loadSpaces() error {
	for i := range rules.MaxSpaces {
		entry, _ := s.Store.Mark([]byte{'S', byte(i)})
		if len(entry) == 0 {
			break
		}

		space, err := tenancy.Decode(entry)
		if err != nil {
			return fmt.Errorf("space %d: %w", i, err)
		}
		if err := s.SetSpace(space); err != nil {
			return err
		}
	}
	return nil
}
