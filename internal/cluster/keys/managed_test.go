package keys

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/internal/base/testhook"
)

func TestTheSuccessorOfAKeyInMemoryIsNotWrittenToADisk(t *testing.T) {
	memory, disk := t.TempDir(), t.TempDir()
	testhook.SetInMemory(memory, true)
	testhook.SetInMemory(disk, false)

	key, link := filepath.Join(memory, FounderKey), filepath.Join(disk, FounderKey)
	if _, err := MakeReplicaKey(key); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(key, link); err != nil {
		t.Skip(err)
	}

	if _, err := MakeReplicaKey(link + Next); err == nil {
		t.Error("the next key was created on the disk, beside a link to the present one")
	}
	if !IsManaged(link, filepath.Join(disk, "pbft.yaml")) {
		t.Error("a key in memory does not count as a secret manager's, because a link leads to it")
	}
	if IsManaged(key, filepath.Join(memory, "pbft.yaml")) {
		t.Error("the key of a trial in a temporary directory counts as a secret manager's")
	}
}
