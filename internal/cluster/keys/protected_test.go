package keys

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func sesame(string) ([]byte, error) { return []byte("sesame"), nil }

func TestAReplicasKeyIsNotEncrypted(t *testing.T) {
	file := filepath.Join(t.TempDir(), FounderKey)
	if _, err := MakeReplicaKey(file); err != nil {
		t.Fatal(err)
	}
	refused := Protect(file, "", sesame)
	if _, err := ReadKey(file); err != nil || refused == nil {
		t.Errorf("Protect returned %v, and the replica then got the error %v", refused, err)
	}
}

func TestANewEncryptedKeyReplacesNoOther(t *testing.T) {
	err := Protect(filepath.Join(t.TempDir(), "alice.pem"), "alice", func(file string) ([]byte, error) {
		_, err := MakeKey(file) // Another command creates the key while this one waits at its prompt.
		return []byte("sesame"), err
	})
	if !errors.Is(err, os.ErrExist) {
		t.Errorf("got the error %v, want one that says that the file exists", err)
	}
}

func TestProtectCanBeRepeated(t *testing.T) {
	file := filepath.Join(t.TempDir(), "alice.pem")
	_, err := MakeKey(file)
	// A file with this name may be the user's next key, or may be left from an interrupted attempt.
	if err := errors.Join(err, WriteNew(file+".new", nil, 0o600), Protect(file, "", sesame)); err != nil {
		t.Error(err)
	}
	if err := Protect(file, "", sesame); err == nil || !strings.Contains(err.Error(), "already has a passphrase") {
		t.Errorf("got the error %v, want one that says that the key has a passphrase", err)
	}
}
