//go:build !quick

package docs_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

var founders = []string{"north", "south", "east", "west"}

// A consortium is a shell in which each organisation has a directory of its own.
type consortium struct {
	*shell
	root string
}

// section returns the text below a heading of a page, up to the next heading.
func section(t *testing.T, page, heading string) string {
	_, text, found := strings.Cut(read(t, page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", page, heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return strings.ReplaceAll(text, "\n  ", "\n") // Blocks may be indented within a list.
}

// commandsIn returns the commands of a section.
func commandsIn(t *testing.T, page, heading string) (commands []string) {
	for _, part := range pagePart.FindAllStringSubmatch(section(t, page, heading), -1) {
		commands = append(commands, shellCommand.FindAllString(part[2], -1)...)
	}
	return commands
}

// as moves to an organisation's directory. replacements has pairs of a page's text and what the reader types instead.
func (c consortium) as(organisation string, replacements ...string) *shell {
	c.dir = filepath.Join(c.root, organisation)
	c.adapt = strings.NewReplacer(replacements...)
	return c.shell
}

// refused runs a command that must fail with a message that contains want.
func (s *shell) refused(want, command string) { s.expect(s.run("! "+command), want) }

// followTheRehearsal founds a cluster on one machine, and checks that it is ready for the first application.
func followTheRehearsal(t *testing.T) {
	c := consortium{shell: newShell(t)}
	c.root = c.dir

	commands := commandsIn(t, "founding.md", "Rehearse on one machine")
	prepare, found := commands[:len(commands)-1], commands[len(commands)-1]
	for _, command := range prepare {
		c.run(command)
	}
	for i, name := range founders {
		c.as(name).serve(fmt.Sprintf("pbftd -i %d -c pbft.yaml", i))
	}
	c.expect(c.as("").run(found), "the cluster has been founded, and is running")

	for _, name := range founders {
		c.as(name).run("test -f pbft.yaml.original && pbft status --wait")
	}
}

// followTheFounding has four organisations found a store and equip themselves, all without a proposal.
func followTheFounding(t *testing.T) {
	t.Run("rehearsal", followTheRehearsal)

	c := consortium{shell: newShell(t)}
	c.root = c.dir
	c.run("mkdir " + strings.Join(founders, " "))
	c.found("kv")

	const trespassing = "pbft --key alice.pem put south/" // The page shows its refusal.
	c.as("north", trespassing, "! "+trespassing)
	c.followText(section(t, "spaces.md", "The organisations' own spaces"), func(string) {})

	for i, name := range founders {
		c.equip(name, 8400+i)
	}
	if all := c.run("pbft proposals --all --json"); strings.TrimSpace(all) != "[]" {
		t.Errorf("the first day has taken proposals: %s", all)
	}
	c.trespass()

	share := commandsIn(t, "spaces.md", "Share a space")
	id, _, _ := strings.Cut(c.as("north").run(share[0]+" 2>/dev/null || test $? = 10"), "\n")
	c.as("east", "ID", id).run(share[1] + " || test $? = 10")
	c.as("west", "ID", id).run(share[1])
	c.as("south").run("pbft --key web.pem lock shared/lock -- true")
}

// found takes steps 1 to 5, which the page shows for east, with the given state_machine.
func (c consortium) found(application string) {
	step := func(heading string) []string { return commandsIn(c.t, "founding.md", heading) }
	for i, name := range founders {
		c.as(name, "c.example", fmt.Sprint("127.0.0.", i+1), "east", name).run(step("1. Make your keys")[0])
	}

	for i, name := range founders {
		c.as(name).run(fmt.Sprintf("for other in %s; do [ $other = %s ] || cp ../$other/$other.txt .; done",
			strings.Join(founders, " "), name))
		assemble := strings.Replace(step("3. Assemble the configuration")[0], "=program", "="+application, 1)
		c.expect(c.run(assemble), "Application: "+application)
		c.serve(strings.Replace(step("5. Start")[0], "pbftd", fmt.Sprint("pbftd -i ", i), 1))
	}

	c.as("").run(fmt.Sprintf("for name in %s; do (cd $name && %s) & jobs+=($!); done; for job in ${jobs[@]}; "+
		"do wait $job; done", strings.Join(founders, " "), step("5. Start")[1]))
}

// equip gives an organisation the clients of the checklist, and uses each of them.
func (c consortium) equip(name string, port int) {
	for _, command := range commandsIn(c.t, "production.md", "For your clients") {
		c.as(name, "north", name).run(command)
	}

	c.as(name).run(fmt.Sprintf("pbft --key web.pem serve --listen 127.0.0.1:%d --users-file web.users "+
		"--generate-password", port))
	c.expect(c.run(fmt.Sprintf(`curl -K web.curl -H 'Idempotency-Key: first' -d '{"data":"put %s/invoice unpaid"}' `+
		"localhost:%d/request", name, port)), `"result":"OK"`)
	c.expect(c.run("curl --cacert cluster.crt --cert monitor.pem https://127.0.0.1:30000/metrics"),
		`pbft_space_quota_bytes{prefix="`+name+`/"}`)
	c.run("pbft --key backup.pem backup state.pbft")
}

// trespass has south try to write, rekey and revoke what is north's.
func (c consortium) trespass() {
	const denied = "permission denied"
	s := c.as("south")
	for _, key := range []string{"web.pem", "admin.pem"} {
		s.refused(denied, "pbft --key "+key+" put north/invoice paid")
		s.refused(denied, "pbft --key "+key+" delete north/invoice")
		s.refused("need a shared one", "pbft --key "+key+" lock north/lock -- true")
	}
	s.expect(s.run(`curl -K web.curl -H 'Idempotency-Key: second' -d '{"data":"delete north/invoice"}' `+
		"localhost:8401/request"), denied)

	s.refused("belongs to the organisation north", "pbft grant web@north --key-file thief.pem")
	s.refused("belongs to the organisation north", "pbft grant spy@north --key-file spy.pem")
	s.refused("1 of 3 approvals", "pbft revoke web@north") // It is no more than a proposal.

	c.as("north").expect(c.run("pbft --key web.pem get north/invoice"), "unpaid")
	c.expect(c.run("pbft --key web.pem put north/invoice paid"), "OK")
}
