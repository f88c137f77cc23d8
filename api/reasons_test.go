//go:build !quick

package api_test

import (
	"slices"
	"strings"
	"testing"
)

// This file keeps the packages that are only implementation from gaining names unnoticed. They are importable only
// because an early release has published them, and yet each new name would have to stay for ever.

// stablePackages lists the packages that the manual recommends to users. All others are only implementation, except
// for those below statemachinePackage.
var stablePackages = []string{
	"config", "client/pbftclient", "client/pbftkv", "client/pbftbackup", "gen/pbft/v1", "server/pbftd", "server/replica",
	"server/replica/replicatest", statemachinePackage,
}

const statemachinePackage = "server/statemachine"

// reasonPrefix separates a line of a list from the reason for it.
const reasonPrefix = " # "

// isStable reports whether a line describes a name in a stable package.
func isStable(line string) bool {
	pkg, _, _ := strings.Cut(strings.TrimPrefix(line, "pkg "), ",")
	return slices.Contains(stablePackages, pkg) || strings.HasPrefix(pkg, statemachinePackage+"/")
}

// unjustified returns the added lines that need a reason, but have none.
func (l lists) unjustified(added []string) []string {
	isJustified := func(line string) bool { return isStable(line) || l.reasons[line] != "" }
	return slices.DeleteFunc(slices.Clone(added), isJustified)
}

// splitReasons returns the lines of a list without their reasons, and the reason for each line that has one.
func splitReasons(list []string) (lines []string, reasons map[string]string) {
	reasons = map[string]string{}
	for _, entry := range list {
		line, reason, _ := strings.Cut(entry, reasonPrefix)
		lines = append(lines, line)
		reasons[line] = strings.TrimSpace(reason)
	}
	return lines, reasons
}

// joinReasons returns the text of a list.
func joinReasons(lines []string, reasons map[string]string) string {
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(line)
		if reason := reasons[line]; reason != "" {
			text.WriteString(reasonPrefix + reason)
		}
		text.WriteString("\n")
	}
	return text.String()
}

func TestANewNameOutsideTheStablePackagesNeedsAReason(t *testing.T) {
	for entry, wantRefusal := range map[string]bool{
		"pkg server/execution, func New()":                 true,
		"pkg server/execution, func New() # It is needed.": false,
		"pkg internal/archive, field Record.New int":       true,
		"pkg server/replica, func New()":                   false,
		"pkg server/replica/new, func New()":               true,
		"pkg server/statemachine/kv, func New()":           false,
	} {
		var l lists
		l.next, l.reasons = splitReasons([]string{entry})

		problems := l.compare(l.next)
		if refused := len(problems) > 0; refused != wantRefusal {
			t.Errorf("%s: got the problems %q, want a refusal: %t", entry, problems, wantRefusal)
		}
	}
}

func TestRewritingTheListKeepsTheReasonsOfTheNamesThatRemain(t *testing.T) {
	_, reasons := splitReasons([]string{"pkg p, func Gone() # It was needed.", "pkg p, func Kept() # It is needed."})

	got := joinReasons([]string{"pkg p, func Added()", "pkg p, func Kept()"}, reasons)
	if want := "pkg p, func Added()\npkg p, func Kept() # It is needed.\n"; got != want {
		t.Errorf("got the list %q, want %q", got, want)
	}
}

func TestTheManualNamesTheSameStablePackages(t *testing.T) {
	manual := strings.Join(readLines(t, "../docs/upgrade.md"), " ")
	_, rest, _ := strings.Cut(manual, "use the *stable* packages: ")
	sentence, _, _ := strings.Cut(rest, " with the packages below it.")

	named := strings.Fields(strings.NewReplacer("`", "", ",", "", " and ", " ").Replace(sentence))
	if !slices.Equal(named, stablePackages) {
		t.Errorf("docs/upgrade.md calls the packages %q stable, want %q", named, stablePackages)
	}
}
