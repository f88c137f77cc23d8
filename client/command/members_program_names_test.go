//go:build !quick

package command

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A partnership is a cluster for programs, with the organisations north and west, and their clients anna and wanda.
type partnership struct {
	*running
	north, west actor
	dir         string
}

func startPartnership(t *testing.T, versions ...string) *partnership {
	t.Helper()
	p := &partnership{dir: t.TempDir()}
	p.running, p.north, p.west = startWithTwoAdmins(t)

	p.decide(t, p.naming("north", "west")...)
	p.decide(t, append([]string{"member", "set"}, versions...)...)
	p.decide(t, "grant", "anna", "--key-file", p.keyOf("anna"), "--org", "north")
	p.decide(t, "grant", "wanda", "--key-file", p.keyOf("wanda"), "--org", "west")
	p.decide(t, "program", "propose", sourceFile(t, `
def apply(op): return "<%s %s>" % (pbft.organisation(), pbft.organisation_id())`))
	return p
}

func (p *partnership) keyOf(client string) string { return filepath.Join(p.dir, client+".pem") }

// naming returns the command that names the organisations which began as north and west.
func (p *partnership) naming(north, west string) []string {
	return []string{"org", "name", north + "=0," + p.north.key, west + "=1," + p.west.key}
}

// decide has north propose a change, and west approve it. It returns what the approver is told.
func (p *partnership) decide(t *testing.T, args ...string) string {
	t.Helper()
	return p.want(t, exitOK, "approve", p.north.propose(t, args...), "--key", p.west.file, "--write")
}

func (p *partnership) sees(t *testing.T, anna, wanda string) {
	t.Helper()
	p.wants(t, exitOK, anna, "submit", "who", "--key", p.keyOf("anna"))
	p.wants(t, exitOK, wanda, "submit", "--read", "who", "--key", p.keyOf("wanda"))
}

func TestARenamedOrganisationKeepsItsIDAndItsClients(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		p := startPartnership(t, "rules_version=7", "app_version=2")
		p.sees(t, "<north north>", "<west west>")

		const renamed = "warning: the program will see north as nordic"
		p.wants(t, exitOK, renamed, append(p.naming("nordic", "west"), "--dry-run")...)
		if told := p.decide(t, p.naming("nordic", "west")...); !strings.Contains(told, renamed) ||
			strings.Contains(told, "used before") {
			t.Errorf("the approver of a renaming is told:\n%s", told)
		}
		p.sees(t, "<nordic north>", "<west west>")

		wantAll(t, p.decide(t, p.naming("nordic", "north")...), "warning: the name north has been used before")
		p.sees(t, "<nordic north>", "<north west>")

		wantAll(t, p.decide(t, p.naming("north", "nordic")...), "clients of nordic to north", "clients of north to nordic")
		p.sees(t, "<north north>", "<nordic west>")

		// A new organisation takes a name that is free again.
		wantAll(t, p.decide(t, "org", "name", "west=2"), "warning: the name west has been used before")
		p.decide(t, "grant", "anna", "--update", "--org", "west")
		p.sees(t, "<west west.2>", "<nordic west>")

		wantAll(t, p.rehearse(t, p.want(t, exitOK, "program", "show"), "anna: who"), "= <west west.2>")
		p.wants(t, exitOK, "it merges nordic and north", "org", "name", "north=1,"+p.west.key, "--dry-run")
	})
}

func TestEarlierRulesHandANameOverOnlyInTwoSteps(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		p := startPartnership(t, "app_version=2")
		p.wants(t, exitApplication, "free the name in an earlier change", p.naming("west", "coast")...)

		p.decide(t, p.naming("north", "coast")...)
		p.decide(t, p.naming("west", "coast")...)
		p.sees(t, "<west north>", "<coast west>")
	})
}

func TestRenamingNeedsNoWarningBeforeTheFirstProgram(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, programSettings)
		r.want(t, exitOK, "org", "name", "north=0")
		if told := r.want(t, exitOK, "org", "name", "nordic=0", "--dry-run"); strings.Contains(told, "the program") {
			t.Errorf("the author is told:\n%s", told)
		}
	})
}
