package replica

import (
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/server/internal/setup"
)

// TestAFoundersNextKeyMayHaveEitherName covers a replica whose key file has no index in its name,
// while "pbft member key" tells its operator to use one.
func TestAFoundersNextKeyMayHaveEitherName(t *testing.T) {
	for name, found := range map[string]bool{"replica.pem.next": true, "replica-2.pem.next": true,
		"replica-1.pem.next": false} {
		dir := t.TempDir()
		key, err := keys.MakeKey(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		r := &keyring{index: 2, keyFile: filepath.Join(dir, keys.FounderKey)}
		if line, problem := r.nextKey(); (line == setup.PublicLine(key)) != found || problem != "" {
			t.Errorf("with the file %s, nextKey unexpectedly returned %q, %q", name, line, problem)
		}
	}
}
