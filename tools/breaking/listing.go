package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// A listing holds the facts about each public name, such as its type. The listers word them so that a compatible change
// only adds facts: all that a caller must supply is one fact, and each optional parameter is another.
type listing map[string][]string

func (l listing) add(name, fact string) {
	if !slices.Contains(l[name], fact) {
		l[name] = append(l[name], fact)
	}
}

// readListing reads the output of a library's lister, whose lines have the form "NAME: FACT".
func readListing(file string) (listing, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	l := listing{}
	for line := range strings.Lines(string(text)) {
		name, fact, ok := strings.Cut(strings.TrimSpace(line), ": ")
		if !ok {
			return nil, fmt.Errorf("%s has the line %q, want NAME: FACT", file, line)
		}
		if member, isStatic := strings.CutSuffix(name, " (static)"); isStatic {
			l.add(member, "static "+fact)
		} else {
			l.add(name, fact)
		}
	}
	if len(l) == 0 {
		return nil, fmt.Errorf("%s lists no names", file)
	}
	return l, nil
}

// compare returns a breakage for each name that has lost a fact.
func compare(api string, released, current listing) (found []breakage) {
	for _, name := range slices.Sorted(maps.Keys(released)) {
		lost := without(released[name], current[name])
		if len(lost) == 0 {
			continue
		}

		b := breakage{name: name, api: api, detail: "removed", owner: removedOwner(name, released, current)}
		if current[name] != nil {
			b.detail = fmt.Sprintf("has lost %q, and gained %q", lost, without(current[name], released[name]))
		}
		found = append(found, b)
	}
	return found
}

func without(facts, others []string) []string {
	return slices.DeleteFunc(slices.Clone(facts), func(fact string) bool { return slices.Contains(others, fact) })
}

// removedOwner returns the outermost package or type that contained a name and is gone, or "" if there is none.
func removedOwner(name string, released, current listing) string {
	for i, r := range name {
		if owner := name[:i]; r == '.' && released[owner] != nil && current[owner] == nil {
			return owner
		}
	}
	return ""
}
