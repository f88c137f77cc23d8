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
	// suggestedCall matches a command in the banner of a demo that was started with "go run".
	suggestedCall  = regexp.MustCompile(`(?m)^  (curl|go run) .*`)
	pageURL        = regexp.MustCompile(`(http://\S+)/#key=(\S+)`)
	installCommand = regexp.MustCompile(`(?m)^go install .*`)
	// namedFile matches a block that the reader is to save, whose first line is a comment with the file's name.
	namedFile = regexp.MustCompile("(?ms)^```\\w+\n(# (\\w+\\.\\w+)\n.*?)^```")
)

func TestTheExamplesRunAsPrinted(t *testing.T) {
	longtest.Slow(t)
	if !isolated(t) {
		return
	}
	t.Run("README", followTheREADME) // It comes first, because it must work before anything is installed.

	installCommands(t)
	t.Run("install", followTheFirstStepsOfInstalling)
	t.Run("tutorial", followTheTutorial)
	t.Run("founding", followTheFounding)
	t.Run("programs", followThePageOnPrograms)
	t.Run("help", followTheHelp)
}

// installCommands puts pbft and pbftd on the PATH, with the command that install.md gives.
func installCommands(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("GOBIN", bin)
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	newShell(t).run(installCommand.FindString(read(t, "install.md")))
}

// follow runs all commands of a page. It calls enter at each heading, to do what the page asks for in prose.
func (s *shell) follow(page string, enter func(heading string)) { s.followText(read(s.t, page), enter) }

// followText is like follow, for a part of a page.
func (s *shell) followText(text string, enter func(heading string)) {
	found := false
	for _, part := range pagePart.FindAllStringSubmatch(text, -1) {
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
		s.t.Fatalf("found no commands in %.100q", text)
	}
}

// followTheREADME tells its story in both shells, and then tries the demos that it only mentions.
func followTheREADME(t *testing.T) {
	for _, name := range []string{"zsh", "bash"} {
		t.Run(name, func(t *testing.T) {
			s := newClone(t)
			s.zsh = name == "zsh"
			s.followTheStory()
		})
	}
	t.Run("program", followTheDemoOfTheRegistry)

	grpcurl := regexp.MustCompile(`go install \S+/grpcurl@[\w.]+`).FindString(read(t, "../README.md"))
	if grpcurl == "" || !strings.Contains(read(t, "../.ci/run"), grpcurl) {
		t.Errorf("the README gets grpcurl with %q, which is not how .ci/run gets it", grpcurl)
	}
}

func (s *shell) followTheStory() {
	var stopped string
	s.follow("../README.md", func(heading string) {
		switch heading {
		case "Stop the primary":
			s.awaitOnThePage(`"op":"put colour red","result":"OK"`)
			s.expect(s.run(`curl -H 'Idempotency-Key: first' -d '{"data":"put colour red"}' localhost:8400/request`),
				`"repeated":true`)
			stopped = s.awaitOnThePage(`"position":{[^}]*"primary":(\d)`)[1]
			s.askThePage("POST", "replicas/"+stopped+"/stop")
		case "Use gRPC or a reply URL":
			s.awaitOnThePage(`"position":{[^}]*"primary":[^` + stopped + `]`)
		case "Beyond the demo":
			s.expectReplies(1)
			s.expect(s.run(`curl -d '{"data":"get colour"}' localhost:8400/read`), `"result":"blue"`)
			s.expect(s.run(`curl -d '{"data":"get size"}' localhost:8400/read`), `"result":"5"`)
			s.awaitOnThePage(`"op":"put size 5"`)
		}
	})
}

// askThePage calls the server of the demo's page, as the page does. The demo must be the first job.
func (s *shell) askThePage(method, path string) string {
	url := pageURL.FindStringSubmatch(s.jobs[0].output())
	return s.run(fmt.Sprintf("curl -X %s -H 'Authorization: Bearer %s' %s/api/%s", method, url[2], url[1], path))
}

// awaitOnThePage waits until the overview that the demo's page draws matches a pattern, and returns the submatches.
func (s *shell) awaitOnThePage(pattern string) []string {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		overview := s.askThePage("GET", "overview")
		if found := regexp.MustCompile(pattern).FindStringSubmatch(overview); found != nil {
			return found
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("the page does not show %s:\n%s", pattern, overview)
		}
	}
}

// followTheDemoOfTheRegistry starts it beside another demo, changes the program, and runs the commands that the demo
// has suggested.
func followTheDemoOfTheRegistry(t *testing.T) {
	const demo = "go run -tags pebblegozstd ./cmd/pbftd demo"

	s := newClone(t)
	s.run(demo)
	flag := regexp.MustCompile("`(--program) (\\S+)`").FindStringSubmatch(read(t, "../README.md"))
	program := filepath.Join(s.dir, flag[2])
	banner := s.run(strings.Join([]string{demo, flag[1], program}, " "))
	s.expect(banner, "localhost:8400 is taken")
	s.run("echo '# changed' >>" + program)

	var output string
	for i, command := range suggestedCall.FindAllString(banner, -1) {
		output += s.run(strings.Replace(command, "YOUR OPERATION", fmt.Sprintf("shop%d 192.0.2.1", i), 1))
	}
	s.expect(output, `"idempotency_key":"first","repeated":false`+"\nbecame active")
	if strings.Contains(output, "ERROR") { // The other demo's store would refuse these operations.
		t.Errorf("an operation was refused:\n%s", output)
	}
}

func followTheFirstStepsOfInstalling(t *testing.T) {
	_, local, _ := strings.Cut(read(t, "install.md"), "\n## Start a cluster that keeps its data\n")
	local, _, _ = strings.Cut(local, "\n## ")

	s := newShell(t)
	for _, part := range pagePart.FindAllStringSubmatch(local, -1) {
		for _, command := range shellCommand.FindAllString(part[2], -1) {
			s.run(command)
		}
	}
	s.interrupt()
	s.run("pbftd --all -c demo/pbft.yaml")
	s.expect(s.run("pbft -c demo/pbft.yaml get colour"), "green")
}

func followThePageOnPrograms(t *testing.T) {
	s := newShell(t)
	for _, block := range namedFile.FindAllStringSubmatch(read(t, "programs.md"), -1) {
		check(t, os.WriteFile(filepath.Join(s.dir, block[2]), []byte(block[1]), 0o600))
	}
	s.follow("programs.md", func(string) {})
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
		case "2. Use the client":
			s.adapt = strings.NewReplacer("/tmp/pbft-demo-1234", demoDir.FindStringSubmatch(s.jobs[0].output())[1])
		case "3. See how a request is ordered":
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

// followTheHelp takes the full help from commands.md, which another test keeps equal to it.
func followTheHelp(t *testing.T) {
	client, server, _ := strings.Cut(synopsis.ReplaceAllString(read(t, "reference/commands.md"), ""), "\n## pbftd\n")
	s := newShell(t)
	overview := synopsis.ReplaceAllString(s.run("pbftd --help"), "")
	for _, example := range helpExample.FindAllString(overview+server, -1) {
		s.run(example)
		s.interrupt()
	}

	s.run("cd demo")
	s.run("pbftd --all")
	s.run("pbft put colour red") // The reference has get before put.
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
