package docs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	// pagePart matches a heading, or a block of commands together with the output that directly follows it.
	pagePart = regexp.MustCompile("(?ms)^#+ ([^\n]+)|^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?")
	// shellCommand matches a command, with its indented continuation lines and the end of its loop.
	shellCommand = regexp.MustCompile(`(?m)^\S.*(\n( .*|done))*`)
	// helpExample matches an example in a help text, with its continuation lines.
	helpExample = regexp.MustCompile(`(?m)^  (pbftd?|curl|grpcurl|etcdctl) .*(\n      .*)*`)
	synopsis    = regexp.MustCompile(`(?m)^Usage:\n(.+\n)*`)
	demoDir     = regexp.MustCompile(`pbft -c (\S+)/pbft.yaml`)
)

func TestTheExamplesRunAsPrinted(t *testing.T) {
	longtest.Slow(t)
	if !isolated(t) {
		return
	}
	// The README installs the programs, which the other parts then use.
	bin := t.TempDir()
	t.Setenv("GOBIN", bin)
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	if t.Run("README", followTheREADME) {
		t.Run("tutorial", followTheTutorial)
		t.Run("help", followTheHelp)
	}
}

// follow runs all commands of a page. It calls enter at each heading, to do what the page asks for in prose.
func (s *shell) follow(page string, enter func(heading string)) {
	var output string
	for _, part := range pagePart.FindAllStringSubmatch(read(s.t, page), -1) {
		if part[1] != "" {
			enter(part[1])
		}
		for _, command := range shellCommand.FindAllString(part[2], -1) {
			if !strings.HasPrefix(command, "go test ") { // CI runs that as a step of its own.
				output = s.run(command)
			}
		}
		s.expect(output, part[3])
	}
	if output == "" {
		s.t.Fatalf("found no commands in %s", page)
	}
}

func followTheREADME(t *testing.T) {
	s := newShell(t)
	clone := s.dir
	check(t, os.WriteFile(filepath.Join(clone, "pbft.yaml"), []byte(read(t, "../pbft.yaml")), 0o600))
	s.follow("../README.md", func(string) {
		s.interrupt()
		s.dir = clone
	})
}

func followTheTutorial(t *testing.T) {
	s := newShell(t)
	s.follow("tutorial.md", func(heading string) {
		switch heading {
		case "2. Send your first request":
			s.adapt = strings.NewReplacer("/tmp/pbft-demo-1234", demoDir.FindStringSubmatch(s.jobs[0].output())[1])
		case "3. See how it was ordered":
			s.run("pbft submit 'put colour blue'") // The tests in tools/browser use the form and the buttons.
		case "6. Run it on four hosts":
			s.interrupt()
			s.dir = t.TempDir()
		}
	})
	// An operator who tries the same on a replica's host is told what works there.
	s.run("cd ../host0")
	s.expect(s.run("! pbft status"), "use --key replica.pem")
	s.run("pbft --key replica.pem status")
}

// followTheHelp takes the help from commands.md, which another test keeps equal to it.
func followTheHelp(t *testing.T) {
	client, server, _ := strings.Cut(synopsis.ReplaceAllString(read(t, "commands.md"), ""), "\n## pbftd\n")
	s := newShell(t)
	for _, example := range helpExample.FindAllString(server, -1) {
		s.run(example)
		s.interrupt()
	}

	s.run("cd demo")
	s.run("pbftd --all")
	var keyless []string
	for _, example := range helpExample.FindAllString(client, -1) {
		if strings.Contains(example, " -id ") {
			keyless = append(keyless, example)
		} else {
			s.run(example)
		}
	}
	s.run("pbft get colour # prints green")
	s.interrupt()

	s.dir = t.TempDir()
	s.run("pbftd --all")
	for _, example := range keyless {
		s.run(example)
	}
	s.expect(s.run("! pbft get colour"), `create another cluster with "pbftd init DIR --app kv"`)
	s.interrupt()
	s.run("pbftd demo --etcd")
	s.run("etcdctl put colour green # prints OK")
}
