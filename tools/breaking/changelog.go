package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const tableHeader = "| removed or changed name | what to do |"

// A row of the changelog's table lists deliberate breaks, beside their upgrade step.
type row struct {
	line  int
	names []string
	step  string
}

var backticked = regexp.MustCompile("`([^`]+)`")

// readRows returns the rows above the section of the latest release. The section that holds them need not be called
// "Unreleased", because it gets its number before the manual lists the new release.
func readRows(changelog, release string) ([]row, error) {
	var rows []row
	inTable := false
	for i, line := range strings.Split(changelog, "\n") {
		switch line = strings.TrimSpace(line); {
		case line == "## "+release:
			return rows, nil
		case line == tableHeader:
			inTable = true
		case !strings.HasPrefix(line, "|"):
			inTable = false
		case inTable && !strings.HasPrefix(line, "| ---"):
			names, step, _ := strings.Cut(line[1:], "|")
			r := row{line: i + 1, step: strings.Trim(step, "| ")}
			for _, match := range backticked.FindAllStringSubmatch(names, -1) {
				r.names = append(r.names, match[1])
			}
			rows = append(rows, r)
		}
	}
	return nil, fmt.Errorf("CHANGELOG.md has no section \"## %s\", although that is the latest release", release)
}

// judge returns the differences between the breakages and the rows.
func judge(found []breakage, rows []row, release string) (problems []string) {
	var listed []string
	for _, r := range rows {
		where := fmt.Sprintf("CHANGELOG.md:%d: ", r.line)
		if len(r.names) == 0 {
			problems = append(problems, where+"the row has no name in backticks")
		}
		if r.step == "" {
			problems = append(problems, where+"the row does not say what to do")
		}
		for _, name := range r.names {
			if !slices.ContainsFunc(found, func(b breakage) bool { return b.name == name }) {
				problems = append(problems, fmt.Sprintf("%s%s is not a name of release %s that has been removed or changed; "+
					"correct it, or take it out of the table", where, name, release))
			}
		}
		listed = append(listed, r.names...)
	}

	unlisted := slices.DeleteFunc(slices.Clone(found), func(b breakage) bool { return b.followsFrom(listed) })
	if len(unlisted) > 0 {
		problems = append(problems, describeUnlisted(unlisted, release))
	}
	return problems
}

// followsFrom reports whether a row with one of the names accounts for the breakage.
func (b breakage) followsFrom(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		return name == b.name || name == b.owner || (b.api == inGo && isGeneratedFrom(b.name, name))
	})
}

// describeUnlisted describes breakages, and prints the fewest rows that would account for them.
func describeUnlisted(unlisted []breakage, release string) string {
	var details, names []string
	for _, b := range unlisted {
		details = append(details, fmt.Sprintf("  %s (%s): %s\n", b.name, b.api, b.detail))
		if !b.followsFrom(names) {
			names = append(names, cmp.Or(b.owner, b.name))
		}
	}

	return fmt.Sprintf("these changes break programs for release %s:\n%s\n"+
		"Undo them, unless users gain. If they do, add these rows to CHANGELOG.md, in the section \"Unreleased\" under\n"+
		"\"Upgrading from %[1]s\", and fill in what to do:\n\n%[3]s\n| --- | --- |\n| `%s` | |",
		release, strings.Join(details, ""), tableHeader, strings.Join(names, "` | |\n| `"))
}
