//go:build !quick

package docs_test

import (
	"encoding/base64"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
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

	t.Run("API", followTheAPIAndItsReference)
	t.Run("demo", followThePagesThatUseTheDemo)
	t.Run("proxy", followTheProtectedProxy)
	t.Run("deadline", followTheDisputeAboutADeadline)
	t.Run("privacy", followThePageOnPrivacy)
}

// followTheDisputeAboutADeadline first does what the guide for auditors says that Alice has done.
func followTheDisputeAboutADeadline(t *testing.T) {
	s := newShell(t)
	s.run("cd " + demoDir.FindStringSubmatch(s.run("pbftd demo"))[1])
	s.run(`pbft grant alice "$(pbft key alice.pem)"`)
	s.run(`pbft grant auditor "$(pbft key auditor.pem)" --rights read`)
	s.run("pbft --key alice.pem submit --number 1798758073368590 'put invoice-481 paid'")

	follow := func(heading string) {
		_, section, _ := strings.Cut(read(t, "audit.md"), "\n### "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n##")
		s.followText(regexp.MustCompile(`2026-\S+Z`).ReplaceAllString(section, "…"), func(string) {})
	}
	follow("If a deadline is disputed")
	follow("If the receipt is disputed")

	s.run("pbft grant web --key-file web.pem")
	s.run("pbft --key web.pem serve --users-file web.users --generate-password")
	follow("A dated receipt with curl")
}

// followThePageOnPrivacy also retries the write, and checks what a member could read afterwards.
func followThePageOnPrivacy(t *testing.T) {
	if _, err := exec.LookPath("age"); err != nil {
		longtest.Unable(t, "%v", err)
	}

	s := newShell(t)
	s.run("pbftd init . --app kv")
	s.run("pbftd --all")

	page := read(t, "security.md")
	write := regexp.MustCompile("(?s)```sh\n(test -e .*?)```").FindStringSubmatch(page)[1]
	s.follow("security.md", func(heading string) {
		if heading != "Erase it" {
			return
		}
		s.expect(s.run(write), "OK")
		s.expect(s.run("rm signup-17.age; ! {\n"+write+"}"), "was already used for another operation")

		s.run("age-keygen -o west-17.key")
		s.expect(s.run("! pbft get customer/17 | age -d -i west-17.key"), "no identity matched")
		s.run("pbft submit 'get customer/17'")
	})

	// The ciphertext outlives its deletion, as the page says, but neither the text nor a reader's key is anywhere.
	s.run("pbft backup state.pbft")
	s.run("grep -q 'BEGIN AGE' state.pbft && grep -rq 'BEGIN AGE' data/0/log")
	s.run("rm west-17.key; ! grep -rl -e 'Anna Berg' -e AGE-SECRET-KEY .")
}

// followTheProtectedProxy sets the proxy up, and then changes its key.
func followTheProtectedProxy(t *testing.T) {
	s := newShell(t)
	page := read(t, "proxy.md")
	for command := range strings.SplitSeq(regexp.MustCompile("`(pbftd init .*?)`").FindStringSubmatch(page)[1], "; ") {
		s.run(command)
	}

	setUp, _, _ := strings.Cut(page, "\n## Several proxies\n")
	s.followText(setUp, func(heading string) {
		switch heading {
		case "Protect the proxy":
			cluster := s.jobs[:1]
			s.jobs = s.jobs[1:]
			s.interrupt()
			s.jobs = cluster
		case "The access log": // No reader is this quick.
			s.run("timeout 60 sh -c 'until grep -q /request access.log; do sleep 0.1; done'")
		}
	})

	s.findEveryWriteInTheAccessLog(page)

	const write = `curl --cacert server.crt -H 'Idempotency-Key: second' -d '{"data":"put colour blue"}' ` +
		`https://localhost:8443/request`
	s.expect(s.run("! "+write), "error: 401")

	_, change, _ := strings.Cut(read(t, "keys.md"), "\n## Change a proxy's key\n")
	change, _, _ = strings.Cut(change, "\n## ")
	s.followText(strings.ReplaceAll(change, "\n   ", "\n"), func(string) {})
	s.expect(s.run(write+` -K web.curl --retry 30 --retry-delay 1`), `"repeated":true`)
	s.expect(s.jobs[1].output(), "this proxy has moved to its next key")
	s.run("pbft --key web.pem put colour red") // The renamed file must name the client, or a restart would fail.
}

// findEveryWriteInTheAccessLog makes awkward writes at the protected proxy, and runs the page's recipe for receipts.
func (s *shell) findEveryWriteInTheAccessLog(page string) {
	const curl = `curl --cacert server.crt -K web.curl `
	writeAs := func(client, op string) {
		body := fmt.Sprintf(`{"client":"%s","number":1,"op":"%s"}`, client, base64.StdEncoding.EncodeToString([]byte(op)))
		s.run(curl + "-d '" + body + "' https://localhost:8443/v1/submit")
	}

	s.run(`echo '{"time":"2026-12-31T23:5' >>access.log`)
	writeAs("billing job", "put spaced 1")
	writeAs(`it\u0027s \"quoted\"\n--key`, "put quoted 1")
	writeAs(`a\u0000--help`, "put nul 1")
	want := []string{"put colour blue", "put spaced 1", "put quoted 1", "put abandoned 1"}

	if s.run(`grpcurl -cacert server.crt -H "authorization: Bearer app:$(cat web.secret)" `+
		`-d '{"data":"put grpc 1"}' localhost:8443 pbft.v1.CompatService/Order`) != skipped {
		want = append(want, "put grpc 1")
	}

	// The caller hangs up while the replicas are frozen, and they execute its write afterwards.
	check(s.t, syscall.Kill(-s.jobs[0].group, syscall.SIGSTOP))
	s.run(`until grep -q '"499".*"client"' access.log || [ $SECONDS -gt 60 ]; do ` + curl +
		`-m 1 -d '{"data":"put abandoned 1"}' https://localhost:8443/request || sleep 0.2; done`)
	check(s.t, syscall.Kill(-s.jobs[0].group, syscall.SIGCONT))
	s.run("timeout 60 sh -c 'until pbft get abandoned; do sleep 0.1; done'")

	recipe := regexp.MustCompile("(?s)\n(jq .*?)\n```").FindStringSubmatch(page)[1]
	s.expect(s.run("{ "+recipe+"; } >receipts.json || true"), `web/a…--help 1`)
	proven := s.run(`while read -r receipt; do echo "$receipt" | pbft verify -; done <receipts.json`)
	s.expect(proven, "operation: "+strings.Join(want, "\noperation: "))
}

func followTheAPIAndItsReference(t *testing.T) {
	s := newClone(t)
	s.follow("api.md", func(heading string) {
		if heading == "With keys" {
			s.expectReplies(1)
			s.interrupt()
		}
	})
	s.repeatTheCallsOfTheAPIGuide(":8080")

	// The direct calls use the cluster that the guide has left running.
	s.follow("reference/requests.md", func(heading string) {
		switch heading {
		case "The original client":
			s.interrupt()
		case "Other calls":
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

	for _, page := range []string{"kv.md", "feeds.md", "reference/scripting.md"} {
		s.follow(page, func(string) {})
	}
}
