package replica

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// An operator who has mixed up key files is told which file is wrong, before any other part of the replica starts.
func TestAReplicaStartsOnlyWithItsOwnKey(t *testing.T) {
	dir := t.TempDir()
	var files []string
	var text strings.Builder
	text.WriteString("nodes:\n")
	for i := range 5 { // the last key belongs to no replica
		name := filepath.Join(dir, fmt.Sprintf("replica-%d.pem", i))
		key, err := keys.MakeKey(name)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, name)
		if i < 4 {
			fmt.Fprintf(&text, "  - {host: localhost, port: %d, key: %s}\n", 30000+i,
				crypto.FormatPublicKey(key.Public().(ed25519.PublicKey)))
		}
	}
	keyed, err := config.Parse("keyed", []byte(text.String()))
	if err != nil {
		t.Fatal(err)
	}
	keyless, err := config.Parse("keyless", config.Local())
	if err != nil {
		t.Fatal(err)
	}
	open := filepath.Join(dir, "open.pem")
	if _, err := keys.MakeKey(open); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(open, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		cfg        *config.Config
		file, want string
	}{
		{keyed, files[1], "replica-1.pem belongs to replica 1, but this is replica 2"},
		{keyed, files[4], "does not belong to any configured replica; nodes[2].key is MCow"},
		{keyed, "", "replica 2 needs the file with its private key"},
		{keyed, filepath.Join(dir, "none.pem"), "no such file"},
		{keyed, open, "has mode 0644, so others can read it: run chmod 600"},
		{keyless, files[2], "the configuration has no keys"},
	} {
		if _, err := New(Options{Config: test.cfg, Index: 2, KeyFile: test.file}); err == nil ||
			!strings.Contains(err.Error(), test.want) {
			t.Errorf("key file %s: got error %v, want one that contains %q", test.file, err, test.want)
		}
	}
}
