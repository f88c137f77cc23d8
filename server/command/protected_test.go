//go:build !quick

package command

import (
	"os"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

func TestAFounderMayHaveAProtectedKey(t *testing.T) {
	files := describeAll(t)
	plain := runs(t, exitOK, "", "describe", "--dir", "a", "a.example", "--name=a")
	t.Setenv("SSH_AUTH_SOCK", "missing.sock")
	t.Setenv("PBFT_PASSPHRASE_FILE", "passphrase")
	writeText(t, "passphrase", "sesame")
	if err := keys.Protect("a/admin.pem", "", cli.NewPassphrase); err != nil {
		t.Fatal(err)
	}
	writeText(t, "a.txt", runs(t, exitOK, beforeNonce(plain), "describe", "--dir", "a", "a.example", "--name=a"))

	public, err := keys.ReadPublic("a/admin.pem")
	if err != nil || os.Remove("a/admin.pem") != nil {
		t.Fatal("cannot replace the key with its public half:", err)
	}
	writeText(t, "a/admin.pub", crypto.FormatPublicKey(public))
	runs(t, exitFailed, "ssh-agent", "describe", "--dir", "a", "a.example", "--name=a")
	runs(t, exitOK, `"own_admin":0`, append(assembleIn("a", files...), "--json")...)
}
