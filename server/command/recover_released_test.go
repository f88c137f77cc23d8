//go:build !quick

package command

import (
	"encoding/pem"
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

// These votes were printed by the first program that signs how far its data reaches.
func TestTheReachOfAVoteIsReadAndCannotBeEdited(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "reach"))); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	vote, rest := pem.Decode(must(os.ReadFile("west.vote")))
	reach, _ := pem.Decode(rest)
	reach.Bytes[8]-- // This is the lowest byte of the last executed batch.
	writeText(t, "edited.vote", pending{Ballot: vote.Bytes, Reach: reach.Bytes}.text())
	finish := []string{"recover", "finish", "--fetch", "-i=2", "north.vote", "south.vote"}
	runs(t, exitFailed, "edited or damaged", append(finish, "edited.vote")...)
	runs(t, exitOK, "replica 3: it has the batches up to 129, from its own data", append(finish, "west.vote")...)
}
