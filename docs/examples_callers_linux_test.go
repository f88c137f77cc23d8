//go:build !quick

package docs_test

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// The libraries' own tests run the scripts in Python and TypeScript.
func TestTheExamplesForCallersRunAsPrinted(t *testing.T) {
	longtest.Slow(t)
	if !isolated(t) {
		return
	}
	installCommands(t)

	t.Run("API", followTheAPIAndItsAlternatives)
	t.Run("demo", followThePagesThatUseTheDemo)
}

func followTheAPIAndItsAlternatives(t *testing.T) {
	s := newClone(t)
	s.follow("api.md", func(heading string) {
		if heading == "With keys" {
			s.expectReplies(1)
			s.interrupt()
		}
	})
	s.repeatTheCallsOfTheAPIGuide(":8080")

	// The first alternative uses the cluster that the guide has left running.
	s.follow("alternatives.md", func(heading string) {
		switch heading {
		case "The original client":
			s.interrupt()
		case "Other ways to read":
			s.expectReplies(4)
			s.interrupt()
		}
	})

	// The linter needs the stubs, which the guide has generated.
	s.run("npm --prefix examples/stubs/typescript run check")
}

// repeatTheCallsOfTheAPIGuide sends the calls that the guide shows for the demo to another port.
func (s *shell) repeatTheCallsOfTheAPIGuide(port string) {
	const demoPort = ":8400"
	s.run("go run ./examples/replies")

	for _, part := range pagePart.FindAllStringSubmatch(read(s.t, "api.md"), -1) {
		var output string
		for _, command := range shellCommand.FindAllString(part[2], -1) {
			if strings.Contains(command, demoPort) {
				output += s.run(strings.ReplaceAll(command, demoPort, port))
			}
		}
		s.expect(output, part[3])
	}
	s.expectReplies(1)
}

// followThePagesThatUseTheDemo uses zsh, because the guide to the API has used bash for commands of the same kinds.
func followThePagesThatUseTheDemo(t *testing.T) {
	s := newShell(t)
	s.zsh = true
	banner := s.run("pbftd demo")
	s.run("cd " + demoDir.FindStringSubmatch(banner)[1])

	for _, page := range []string{"retries.md", "kv.md", "numbers.md", "clients.md", "feeds.md", "scripting.md"} {
		s.follow(page, func(string) {})
	}
}
