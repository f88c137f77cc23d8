//go:build !quick

package docs_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

const (
	applicationPage = "first-application.md"
	applicationDir  = "../examples/shipments"
)

var (
	proposalID = regexp.MustCompile(`this is proposal (\w+)`)
	// handOverToSouth captures the request's number from a line of "pbft history".
	handOverToSouth = regexp.MustCompile(`erp@north (\d+) .*"holder":"south"`)
	// timeOrDigest matches the times and the shortened digests in the page's output, which differ from run to run.
	timeOrDigest = regexp.MustCompile(`\d{4}-\d\d-\d\dT\S+|[0-9a-f]{8}…`)
)

func TestTheFirstApplicationShowsTheFilesOfItsExample(t *testing.T) {
	files, err := filepath.Glob(applicationDir + "/[a-z]*.*")
	check(t, err)
	if len(files) == 0 {
		t.Fatalf("found no files in %s", applicationDir)
	}

	page := read(t, applicationPage)
	for _, file := range files {
		block := regexp.MustCompile("```\\w+\n" + regexp.QuoteMeta(read(t, file)) + "```\n")
		if !block.MatchString(page) {
			t.Errorf("%s does not show %s", applicationPage, file)
		}
	}
}

func TestTheExamplesOfTheFirstApplicationRunAsPrinted(t *testing.T) {
	longtest.Slow(t)
	if !isolated(t) {
		return
	}
	installCommands(t)

	c := consortium{shell: newShell(t)}
	c.root = c.dir
	c.run("mkdir " + strings.Join(founders, " "))
	c.found("program")

	// pip builds in the source's directory, so it gets a copy. It cannot download anything, and uses Debian's packages.
	library := t.TempDir()
	check(t, os.CopyFS(library, os.DirFS("../client/python")))
	check(t, os.CopyFS(c.root, os.DirFS(applicationDir)))
	team := applicationTeam{shell: c.as("",
		"python3 -m venv", cmp.Or(os.Getenv("PYTHON"), "/usr/bin/python3")+" -m venv --system-site-packages",
		"/path/to/pbft/client/python", "--no-index --no-build-isolation "+library)}
	defer team.killMirror()

	for _, part := range pagePart.FindAllStringSubmatch(read(t, applicationPage), -1) {
		if part[1] == "Survive a crash" {
			team.killMirror()
		}

		var output string
		for _, command := range shellCommand.FindAllString(part[2], -1) {
			output += team.enter(command, part[3])
		}
		team.expect(output, timeOrDigest.ReplaceAllString(part[3], "…"))
	}

	if said := team.mirror.output(); strings.Contains(said, "fresh copy") {
		t.Errorf("the mirror has not continued from its mark:\n%s", said)
	}

	// The insurer has only two files, and no cluster to ask.
	team.interrupt()
	team.run(fmt.Sprintf("cp receipt.json pbft.yaml.original %q", c.root))
	team.run("cd " + c.root)
	team.expect(team.run("pbft -c pbft.yaml.original verify receipt.json"), "organisation: north")
}

// An applicationTeam follows the page, and remembers what it has to copy from one command's output into another.
type applicationTeam struct {
	*shell
	proposal, number string
	mirror           *job
}

// enter runs a command from a block whose output the page gives as shown.
func (a *applicationTeam) enter(command, shown string) (output string) {
	command = strings.NewReplacer("ID", a.proposal, "NUMBER", a.number).Replace(command)
	switch {
	case strings.HasSuffix(command, "/activate"):
		a.env = append(a.env, "PATH="+a.run(command+`; printf %s "$PATH"`))
	case strings.HasPrefix(command, "pbft program propose"):
		output = a.run(command + " || test $? = 10")
		a.proposal = a.capture(proposalID, output)
	case strings.Contains(command, " history "):
		output = a.run(command)
		a.number = a.capture(handOverToSouth, output)
	case strings.HasSuffix(command, "mirror.py"):
		output = a.startMirror(command)
	case strings.HasPrefix(shown, "refused"):
		output = a.run("! " + command)
	default:
		output = a.run(command)
	}
	return output
}

func (a *applicationTeam) capture(pattern *regexp.Regexp, output string) string {
	found := pattern.FindStringSubmatch(output)
	if found == nil {
		a.t.Fatalf("the output does not match %s:\n%s", pattern, output)
	}
	return found[1]
}

// startMirror returns the mirror's output once it has committed its copy.
func (a *applicationTeam) startMirror(command string) string {
	a.t.Log("$", command)
	j := a.start(command)
	for deadline := time.Now().Add(time.Minute); !strings.Contains(j.output(), "up to date"); {
		select {
		case err := <-j.ended:
			a.t.Fatalf("the mirror has ended (%v):\n%s", err, j.output())
		case <-time.After(50 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			a.t.Fatalf("the mirror has not caught up:\n%s", j.output())
		}
	}

	a.mirror = &j
	return j.output()
}

func (a *applicationTeam) killMirror() {
	if a.mirror == nil {
		return
	}
	check(a.t, syscall.Kill(-a.mirror.group, syscall.SIGKILL))
	a.t.Log("kill -9:", <-a.mirror.ended)
	a.mirror = nil
}
