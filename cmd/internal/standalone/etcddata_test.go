//go:build !quick

package standalone

import (
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cli"
)

func TestEtcdsOwnDataIsNotOverlooked(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("north.etcd/member/snap", 0o700); err != nil {
		t.Fatal(err)
	}

	// The invalid flag stops the command before it opens any port.
	want := func(text string, args ...string) {
		t.Helper()
		var out strings.Builder
		cmd := Command(cli.Names{Short: "pbftd", Self: "pbftd"})
		cmd.SilenceUsage = true
		cmd.SetErr(&out)
		cmd.SetArgs(append(args, "--max-txn-ops=0"))
		if err := cmd.Execute(); err == nil || !strings.HasPrefix(out.String(), text) {
			t.Errorf("%q says %q, want %q", args, &out, text)
		}
	}
	want("Error: north.etcd holds the data of etcd itself")
	want("pbftd: warning: serving the store in store, and not etcd's own data in north.etcd", "store")

	if err := os.MkdirAll("default.pbft/pbft.yaml", 0o700); err != nil {
		t.Fatal(err)
	}
	want("pbftd: warning: serving the store in default.pbft")
	want("Error: --max-txn-ops", "default.pbft")
}
