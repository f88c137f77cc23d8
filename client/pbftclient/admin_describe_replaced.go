package pbftclient

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A grant or a space replaces all the values of its predecessor, even those that its author has not thought of. This
// file points out what that changes.

const comparisonPrefix = "warning: compared with now, "

// compareGrants returns warnings if g gives an existing name other rights or limits than it has now.
func compareGrants(now GrantInfo, g *Grant, grants grantSource) (lines []string) {
	if now.Rights&RightAdmin != 0 && g.Rights&RightAdmin == 0 {
		lines = describeGranted(now, grants)
	}

	if now.Name == "" || g.Rights == 0 {
		return lines
	}
	if now.Rights == 0 {
		return []string{fmt.Sprintf("warning: %s gains the rights %s, regardless of those that it had before it was "+
			"revoked", quoteName(g.Name), g.Rights)}
	}

	var parts []string
	if gained := rightsBeyond(g.Rights, now.Rights); gained != 0 {
		parts = append(parts, fmt.Sprintf("gains the rights %s (it had %s)", gained, now.Rights))
	}
	if lost := rightsBeyond(now.Rights, g.Rights); lost != 0 {
		parts = append(parts, fmt.Sprintf("loses the rights %s", lost))
	}
	if g.IDs != now.IDs {
		parts = append(parts, fmt.Sprintf("may use %d client ids instead of %d", g.IDs, now.IDs))
	}
	return append(lines, comparison(quoteName(g.Name), parts)...)
}

// describeGranted returns a warning about the clients that outlast a help desk's admin right.
func describeGranted(desk GrantInfo, grants grantSource) []string {
	if all, err := grants(); err == nil {
		// The desk of an organisation manages all its own names, and no grant records who has made it.
		managed := func(g GrantInfo) bool {
			isColleague := desk.Own && g.Own && g.Organisation == desk.Organisation
			return g.Name != desk.Name && (g.Manager == desk.Name || isColleague)
		}
		what := "warning: " + quoteName(desk.Name) + " may have granted these clients, which keep their rights"
		if lines := listClients(what, all, managed); lines != nil {
			return lines
		}
	}

	// While admin_quorum is 1, grants name no manager.
	return []string{"warning: any clients that " + quoteName(desk.Name) + ` has granted keep their rights; ` +
		`"pbft audit" shows who has granted what`}
}

// rightsBeyond returns those of the rights that others neither list nor imply.
func rightsBeyond(rights, others Rights) Rights {
	for right := Rights(1); right != 0; right <<= 1 {
		if request.Allows(others, right) {
			rights &^= right
		}
	}
	return rights
}

// compareSpaces returns a warning if next has other settings than the space has now.
func compareSpaces(now, next *Space) []string {
	var parts []string
	if gained := writersBeyond(next, now); len(gained) > 0 {
		parts = append(parts, fmt.Sprintf("gains the writers %+q", gained))
	}
	if lost := writersBeyond(now, next); len(lost) > 0 {
		parts = append(parts, fmt.Sprintf("loses the writers %+q", lost))
	}
	if next.Quota != now.Quota {
		parts = append(parts, fmt.Sprintf("gets a quota of %d bytes instead of %d", next.Quota, now.Quota))
	}
	if next.Compact && !now.Compact {
		parts = append(parts, "gains the right to compact")
	}
	if now.Compact && !next.Compact {
		parts = append(parts, "loses the right to compact")
	}
	return comparison("the space "+quoteName(now.Prefix), parts)
}

func writersBeyond(s, other *Space) []string {
	return slices.DeleteFunc(slices.Clone(s.Writers), func(name string) bool {
		return slices.Contains(other.Writers, name)
	})
}

func comparison(subject string, parts []string) []string {
	if len(parts) == 0 {
		return nil
	}
	return []string{comparisonPrefix + subject + " " + strings.Join(parts, ", and ")}
}

func isComparison(line string) bool { return strings.HasPrefix(line, comparisonPrefix) }

// adviseUpdate adds the remedy to a comparison among the lines. It is of use only to the author.
func adviseUpdate(lines []string) []string {
	if i := slices.IndexFunc(lines, isComparison); i >= 0 {
		lines[i] += "; with --update, the command changes only what you name"
	}
	return lines
}
