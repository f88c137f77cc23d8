//go:build !quick

package command

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestAnSSHPublicKeyIsReadInAnyEncoding(t *testing.T) {
	t.Chdir(t.TempDir())
	want := crypto.DevelopmentSigner(crypto.ClusterID{}, 0).Public()
	line := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(sure(ssh.NewPublicKey(want)))))
	for _, encoding := range textEncodings {
		file := encodeText("\ufeff"+line+" zoë@north\r\n", encoding)
		sure(0, os.WriteFile("alice.pub", file, 0o600))
		if got, err := keys.ReadPublic("alice.pub"); !want.Equal(got) {
			t.Errorf("%s: got %x, %v", encoding, got, err)
		}
		if got, err := crypto.ParsePublicKey(strings.ReplaceAll(string(file), "\x00", "")); !want.Equal(got) {
			t.Errorf("%s, as a shell's argument: got %x, %v", encoding, got, err)
		}
	}
}

func TestAPassphraseFileIsReadInAnyEncoding(t *testing.T) {
	longtest.Slow(t)
	t.Chdir(t.TempDir())
	t.Setenv("PBFT_PASSPHRASE_FILE", "passphrase")
	const phrase = "sésame 上🔑" // In UTF-16, it has the byte of a newline, and a surrogate pair.
	protect := func(file, secret string) {
		sure(0, keys.Protect(file, "alice", func(string) ([]byte, error) { return []byte(secret), nil }))
	}
	opens := func(file, encoding string) {
		sure(0, os.WriteFile("passphrase", encodeText("\ufeff"+phrase+"\r\n", encoding), 0o600))
		if _, _, err := cli.ReadSigner(file); err != nil {
			t.Errorf("%s: %v", encoding, err)
		}
	}
	protect("typed.pem", phrase)
	for _, encoding := range textEncodings {
		opens("typed.pem", encoding)
	}
	protect("released.pem", "\ufeff"+phrase) // Release 0.4 made the mark part of the passphrase.
	opens("released.pem", "utf-8")
}
