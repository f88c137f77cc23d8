package pbftd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/config"
)

// Organisations upgrade at their own pace, so they may vote with different releases. These votes were printed by
// "pbftd recover seal --set max_clients=30000" of release 0.4.
func TestTheVotesOfAReleaseFinishASeal(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "released"))); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	runs(t, exitOK, "the replicas [1 2 3] agree on state 3521e0ff02f5d0f1081fe200ded529ba",
		"recover", "finish", "--fetch", "-i=0", "south.vote", "east.vote", "west.vote")
	next, err := config.Load(defaultConfig)
	if err != nil {
		t.Fatal(err)
	}
	if next.Epoch != 5 || next.MaxClients != 30000 || len(next.Sealed) != 3 {
		t.Errorf("the file has epoch %d, max_clients %d and %d votes, want 5, 30000 and 3",
			next.Epoch, next.MaxClients, len(next.Sealed))
	}
}
