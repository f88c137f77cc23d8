package pbftclient

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A program may keep data and roles under the names of organisations. This file warns of the changes that affect them.

// A namesPast holds what the audit trail says about programs and the names of organisations.
type namesPast struct {
	deployed bool            // whether a program has become active
	used     map[string]bool // the names that organisations have had
}

// A namesSource reads the audit trail when it is first called.
type namesSource func() (namesPast, error)

func (adm *admin) namesOf(ctx context.Context) namesSource {
	return sync.OnceValues(func() (namesPast, error) {
		ctx, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()

		past := namesPast{used: map[string]bool{}}
		for act, err := range adm.audit(ctx, 0) {
			if err != nil {
				return namesPast{}, err
			}

			if act.Kind == request.ActActivation && act.valueAfter(request.ChangeOutcome) == request.OutcomeActivated {
				past.deployed = true
			}
			for _, change := range act.Changes {
				if name, ok := strings.CutPrefix(change.Name, rules.OrganisationsName+"."); ok {
					past.used[name] = true
				}
			}
		}
		return past, nil
	})
}

// warnings says what a change of the organisations' names means for the deployed program, if there is one.
func (source namesSource) warnings(from, to *config.Config) (lines []string) {
	before := config.EncodeValues(from.Agreed())
	after := config.EncodeValues(to.Agreed())
	successors := rules.Successors(before, after)
	newlyHeld := rules.NewlyHeld(before, after)

	renamed := maps.Clone(successors)
	maps.DeleteFunc(renamed, func(name, next string) bool { return next == name || next == "" })
	if !rules.RunsPrograms(from.StateMachine, from.RulesVersion) || len(renamed)+len(newlyHeld) == 0 {
		return nil
	}

	past, err := source()
	if err != nil {
		return []string{"warning: the replicas have not confirmed the audit trail, so it was not checked whether " +
			"a program keeps data or roles under these names"}
	}
	if !past.deployed {
		return nil
	}

	const unlessIDs = ", unless it uses pbft.organisation_id (see docs/programs.md#roles-by-organisation)"
	keptID := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(renamed)) {
		next := renamed[name]
		line := fmt.Sprintf("warning: the program will see %s as %s, and withhold the data and roles of %[1]s", name, next)
		if successors[next] != next && !keptID[next] { // In a merger, only one of the ids survives.
			line += unlessIDs
		}
		keptID[next] = true
		lines = append(lines, line)
	}

	for _, name := range newlyHeld {
		if _, held := successors[name]; held || past.used[name] {
			lines = append(lines, fmt.Sprintf("warning: the name %s has been used before, and the program will give "+
				"its data and roles to the new holder%s", name, unlessIDs))
		}
	}
	return lines
}
