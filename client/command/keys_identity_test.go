//go:build !quick

package command

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// startAgent runs an ssh-agent for this test alone, and changes to its directory.
func startAgent(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("ssh-agent"); err != nil {
		t.Skip("the test needs OpenSSH's ssh-agent")
	}
	t.Chdir(t.TempDir())
	t.Setenv("SSH_AUTH_SOCK", "agent.sock") // An absolute path could be too long for a socket.
	cmd := exec.Command("ssh-agent", "-D", "-a", "agent.sock")
	out := sure(cmd.StdoutPipe())
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	sure(bufio.NewReader(out).ReadString('\n')) // The agent prints its socket once it is listening.
}

func inShell(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func TestCommandsWorkWithAPassphraseAndThroughSSHAgent(t *testing.T) {
	longtest.Slow(t)
	r := startSigned(t)
	startAgent(t)
	admin := filepath.Join(filepath.Dir(r.file), adminKey)
	t.Setenv("ADMIN", admin)
	inShell(t, `echo sesame >right; echo barley >wrong; ssh-keygen -q -t ed25519 -N '' -f alice
		ssh-keygen -q -t ecdsa -N '' -f other`)
	alice, public := string(sure(os.ReadFile("alice.pub"))), r.Config.Admins[0]

	t.Setenv("PBFT_PASSPHRASE_FILE", "right")
	r.wants(t, exitOK, public, "key", "--protect", admin)
	r.want(t, exitOK, "grant", "alice", alice, "--rights", "submit,read")
	r.wants(t, exitOK, "created", "key", "--protect", "new/bob.pem")
	r.wants(t, exitOK, `"client":"bob"`, "--key", "new/bob.pem", "sign", "--number", "1", "op")
	t.Setenv("PBFT_PASSPHRASE_FILE", "wrong")
	r.wants(t, exitUsage, "the passphrase does not open it", "status")
	r.wants(t, exitOK, public, "key", admin)
	r.wants(t, exitUsage, "only ssh-ed25519 works", "--key", "other.pub", "status")
	r.wants(t, exitUsage, "add the key with ssh-add", "--key", "alice.pub", "status")
	r.want(t, exitFailed, "key", "missing.pub")
	signed := r.want(t, exitOK, "--key", "alice", "sign", "--number", "1", "op")

	inShell(t, `cp "$ADMIN" copy; ssh-keygen -p -P sesame -N '' -f copy; ssh-add copy; ssh-add -L >"${ADMIN%.pem}.pub"
		ssh-add alice; rm copy alice`)
	r.want(t, exitOK, "submit", "the agent takes precedence over the passphrase")
	inShell(t, `rm "$ADMIN"`)
	r.wants(t, exitOK, signed, "--key", "alice.pub", "sign", "--number", "1", "op")
	for _, line := range []string{"submit op", "status", "dump", "token 0", "certs cluster.crt", "backup state.pbft"} {
		r.want(t, exitOK, strings.Fields("--key alice.pub "+line)...)
	}
	r.wants(t, exitFailed, "ssh-agent signs at most", "submit", strings.Repeat("x", 256<<10))
	r.want(t, exitOK, "submit", strings.Repeat("x", 254<<10))
	r.want(t, exitOK, "revoke", alice)
	r.want(t, exitOK, "member", "set", "max_clients=20000")
	r.want(t, exitRefused, "--key", "alice.pub", "submit", "late")
}

func TestAPlainKeyWithoutANameStillNeedsOne(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r, file := startSigned(t), filepath.Join(t.TempDir(), "key.pem")
		sure(keys.MakeKey(file))
		r.wants(t, exitUsage, "--client", "--key", file, "sign", "--number", "1", "op")
	})
}

func TestAnAdministratorWhoseKeyHasAnotherNameIsToldWhichIDToUse(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 4")
		north := r.newActor(t, "north")
		r.want(t, exitOK, "member", "set", setAdmins(north)+","+r.Config.Admins[0], "admin_quorum=2")

		north.wants(t, exitRefused, "--client admin", "submit", "op")
		north.wants(t, exitOK, "0", "submit", "op", "--client", "admin")
	})
}

type countingAgent struct {
	agent.Agent
	signatures atomic.Int64
}

func (a *countingAgent) Sign(key ssh.PublicKey, data []byte) (*ssh.Signature, error) {
	a.signatures.Add(1)
	return a.Agent.Sign(key, data)
}

func TestCommandsNeedOnlyTheDocumentedSignatures(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SSH_AUTH_SOCK", "agent.sock")
	l, a := sure(net.Listen("unix", "agent.sock")), &countingAgent{Agent: agent.NewKeyring()}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = agent.ServeAgent(a, conn)
			conn.Close()
		}
	}()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 3")
		if a.Add(agent.AddedKey{PrivateKey: r.Admin}) != nil || os.WriteFile("a", []byte(r.Config.Admins[0]), 0o644) != nil {
			t.Fatal("cannot set up the key")
		}
		bob := strings.Fields(r.want(t, exitOK, "key", "bob.pem"))[0]
		for line, most := range map[string]int64{"status": 4, "submit op": 5, "grant bob " + bob: 5, "sign --number 1": 1} {
			r.want(t, exitOK, strings.Fields("--key a "+line)...)
			if got := a.signatures.Swap(0); got == 0 || got > most {
				t.Errorf("%s took %d signatures, but docs/keys.md says %d", line, got, most)
			}
		}
	})
}
