//go:build !quick

package pbftd

import (
	"os"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/storage"
)

func TestTheQuickStartGivesOnlyNewClustersTheNewestRules(t *testing.T) {
	bundled := string(must(os.ReadFile("../../../pbft.yaml")))
	for name, c := range map[string]struct {
		file    string
		oldData bool
		want    uint64
	}{
		"an empty directory":      {want: rules.Latest},
		"a new clone":             {file: bundled, want: rules.Latest},
		"an old file":             {file: string(config.Local())},
		"an updated clone":        {file: bundled, oldData: true},
		"old data without a file": {oldData: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if c.file != "" {
				writeText(t, defaultConfig, c.file)
			}
			if c.oldData { // The other replicas have lost theirs.
				old, err := config.Parse(defaultConfig, config.Local())
				if err != nil {
					t.Fatal(err)
				}
				if err := os.MkdirAll(old.ReplicaDir(2), 0o700); err != nil {
					t.Fatal(err)
				}
				id := &storage.Identity{Cluster: old.ClusterID, Replica: 2, Agreed: old.Agreed()}
				if err := storage.Reclaim(old.ReplicaDir(2), id); err != nil {
					t.Fatal(err)
				}
			}
			b := newTestbed(4, untilEnd, syscall.SIGTERM)
			expectRun(t, b, exitOK, []string{"--all"})
			if got := b.options[0].Config.RulesVersion; got != c.want {
				t.Errorf("rules_version is %d, want %d", got, c.want)
			}
		})
	}
}
