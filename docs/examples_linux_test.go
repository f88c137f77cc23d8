//go:build !quick

package docs_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	// pagePart matches a heading, or a block of commands together with the output that directly follows it.
	pagePart = regexp.MustCompile("(?ms)^#+ ([^\n]+)|^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?")
	// shellCommand matches a command, with its indented continuation lines and the end of its loop.
	shellCommand = regexp.MustCompile(`(?m)^\S.*(\n( .*|done))*`)
	// helpExample matches an example in a help text, with its continuation lines.
	helpExample = regexp.MustCompile(`(?m)^  (pbftd?|curl|grpcurl|etcdctl) .*(\n      .*)*`)
	demoDir     = regexp.MustCompile(`pbft -c (\S+)/pbft.yaml`)
	// namedFile matches a block that the reader is to save, whose first line is a comment with the file's name.
	namedFile = regexp.MustCompile("(?ms)^```\\w+\n(# (\\w+\\.\\w+)\n.*?)^```")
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
		t.Run("API", followTheAPIGuide)
		t.Run("tutorial", followTheTutorial)
		t.Run("programs", followThePageOnPrograms)
		t.Run("help", followTheHelp)
	}
}

// follow runs all commands of a page. It calls enter at each heading, to do what the page asks for in prose.
func (s *shell) follow(page string, enter func(heading string)) {
	found := false
	for _, part := range pagePart.FindAllStringSubmatch(read(s.t, page), -1) {
		if part[1] != "" {
			enter(part[1])
		}

		var output string
		for _, command := range shellCommand.FindAllString(part[2], -1) {
			if !strings.HasPrefix(command, "go test ") { // CI runs that as a step of its own.
				output += s.run(command)
				found = true
			}
		}
		s.expect(output, part[3])
	}
	if !found {
		s.t.Fatalf("found no commands in %s", page)
	}
}

// followTheREADME uses zsh, which is the shell of most newcomers. The other pages use bash.
func followTheREADME(t *testing.T) {
	s := newClone(t)
	s.zsh = true
	s.follow("../README.md", func(heading string) {
		switch heading {
		case "With keys":
			s.expectReplies(4)
		case "With rules of your own":
			s.repeatThroughTheProxy("../README.md")
			s.expect(s.run("pbft -c demo/pbft.yaml get colour"), "blue")
		case "In place of etcd":
			s.followTheDemoOfTheRegistry()
		}
		s.interrupt()
	})
}

// followTheDemoOfTheRegistry changes the program, and runs the commands that the demo has suggested.
func (s *shell) followTheDemoOfTheRegistry() {
	s.run("echo '# changed' >>examples/programs/registry.star")

	var output string
	for i, command := range helpExample.FindAllString(s.jobs[0].output(), -1) {
		output = s.run(strings.Replace(command, "YOUR OPERATION", fmt.Sprintf("shop%d 192.0.2.1", i), 1))
	}
	s.expect(output, "became active")
}

func followThePageOnPrograms(t *testing.T) {
	s := newShell(t)
	for _, block := range namedFile.FindAllStringSubmatch(read(t, "programs.md"), -1) {
		check(t, os.WriteFile(filepath.Join(s.dir, block[2]), []byte(block[1]), 0o600))
	}
	s.follow("programs.md", func(string) {})
}

func followTheAPIGuide(t *testing.T) {
	s := newClone(t)
	s.follow("api.md", func(heading string) {
		switch heading {
		case "With keys":
			s.expectReplies(4)
			s.interrupt()
		case "Directly to a replica":
			s.repeatThroughTheProxy("api.md")
			s.expect(s.run("curl localhost:8080"), "This is a proxy")
		}
	})
	s.interrupt()

	// The linter needs the stubs, which the guide has just generated.
	s.run("npm --prefix examples/stubs/typescript run check")
}

// repeatThroughTheProxy sends the calls that a page shows for a cluster without keys to the proxy instead.
func (s *shell) repeatThroughTheProxy(page string) {
	s.run("go run ./examples/replies")

	keyless, _, _ := strings.Cut(read(s.t, page), "# With keys\n")
	for _, part := range pagePart.FindAllStringSubmatch(keyless, -1) {
		var output string
		for _, command := range shellCommand.FindAllString(part[2], -1) {
			if strings.Contains(command, ":30000") {
				output += s.run(strings.ReplaceAll(command, ":30000", ":8080"))
			}
		}
		s.expect(output, part[3])
	}
	s.expectReplies(1)
}

// expectReplies waits until the listener, which must be the latest job, has printed the given number of replies.
func (s *shell) expectReplies(want int) {
	listener := s.jobs[len(s.jobs)-1]
	replies := func() int { return strings.Count(listener.output(), `"status":"OK"`) }

	deadline := time.Now().Add(time.Minute)
	for replies() < want && time.Now().Before(deadline) {
		time.Sleep(50 * time.Millisecond)
	}
	if replies() != want {
		s.t.Errorf("got %d replies, want %d:\n%s", replies(), want, listener.output())
	}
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
	// The same works on a replica's host, with the replica's key.
	s.run("cd ../host0")
	s.expect(s.run("pbft status"), "127.0.0.1:30000  normal")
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
	s.expect(s.run("pbft get colour"), "green")
	s.interrupt()

	s.dir = t.TempDir()
	s.run("pbftd --all")
	for _, example := range keyless {
		s.run(example)
	}
	s.expect(s.run("! pbft get colour"), `create another cluster with "pbftd init DIR --app kv"`)
	s.interrupt()
	s.run("pbftd demo --etcd")
	s.expect(s.run("etcdctl put colour green"), "OK")
}
