//go:build !quick

package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// recordIn returns the path that a host's record has in a directory.
func (j *joint) recordIn(dir string, i int) string {
	return filepath.Join(dir, filepath.Base(j.recordOf(i)))
}

// dropRecordsNearData deletes the copies of a host's record that release 0.8 does not write.
func (j *joint) dropRecordsNearData(i int) {
	j.t.Helper()
	j.ok(os.Remove(j.recordIn(j.Config.DataDir, i)), os.Remove(j.recordIn(j.DataDir(i), i)))
}

// move leaves a replica only what "member move" takes to a new host: its key, its data and a configuration.
func (j *joint) move(i int) {
	j.t.Helper()
	staged := j.staged(i)
	for _, left := range []string{j.recordOf(i), j.recordIn(j.Config.DataDir, i), staged, staged + pendingSuffix} {
		j.ok(os.RemoveAll(left))
	}
}

// loseDisk leaves a replica only its key and its configuration, with whatever lies beside them.
func (j *joint) loseDisk(i int) {
	j.t.Helper()
	staged := j.staged(i)
	for _, lost := range []string{j.DataDir(i), j.recordIn(j.Config.DataDir, i), staged, staged + pendingSuffix} {
		j.ok(os.RemoveAll(lost))
	}
}

// runServer starts and stops the server of a host, without a real replica, and returns its log.
func (j *joint) runServer(i int) string {
	j.t.Helper()
	b := newTestbed(1, untilEnd, syscall.SIGTERM)
	if code := b.main([]string{"-c", j.path(i, defaultConfig)}); code != exitOK {
		j.t.Fatalf("exit code %d:\n%s", code, &b.stderr)
	}
	return b.stderr.String()
}

func TestTheRecordOfVotesMovesWithTheReplica(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(_ *testing.T, j *joint) {
		j.move(0)
		j.vote(0, "begin epoch 3 ", "seal", "--set", "max_batch=999")

		// The new host then loses its disk.
		j.move(1)
		j.runServer(1)
		j.loseDisk(1)
		j.vote(1, "begin epoch 3 ", "seal", j.DataDir(0), "--set", "max_batch=999")

		// The vote was cast with release 0.8, and the replica has been upgraded before its move.
		j.dropRecordsNearData(2)
		j.runServer(2)
		j.move(2)
		j.vote(2, "begin epoch 3 ", "seal", "--set", "max_batch=999")
	})
}

func TestFinishPutsAllRecordsIntoTheNewData(t *testing.T) {
	longtest.Slow(t)
	withVotes(t, func(t *testing.T, j *joint) {
		// The host has also voted for a restore, which was abandoned, and has moved since.
		const restore = "voted-0123456789abcdef-0"
		writeText(t, filepath.Join(j.DataDir(0), restore), string(encodeRecord(&offline.VoteRecord{Epoch: 7})))
		j.finish(0, exitOK, "put the new state")

		if got, err := readRecord(j.recordIn(j.DataDir(0), 0)); err != nil || got.Finished != 2 {
			t.Errorf("the new data has the record %+v (%v), want one that has finished with epoch 2", got, err)
		}
		if got, err := readRecord(filepath.Join(j.DataDir(0), restore)); err != nil || got.Epoch != 7 {
			t.Errorf("the new data has the record %+v of the restore (%v), want epoch 7", got, err)
		}

		// A host that fetches the state has no data until its replica starts. A container keeps only its volume.
		j.ok(os.RemoveAll(j.staged(1)))
		j.finish(1, exitOK, "will fetch", "--fetch")
		j.ok(os.Remove(j.recordOf(1)))
		j.Config = mustLoad(t, j.path(1, defaultConfig))
		j.Restart(1)
		j.halt()
		j.runServer(1)
		if got, err := readRecord(j.recordIn(j.DataDir(1), 1)); err != nil || got.Finished != 2 {
			t.Errorf("the fetched data has the record %+v (%v), want one that has finished with epoch 2", got, err)
		}
	})
}

func TestARecordInACopyIsNotTheBorrowers(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(t *testing.T, j *joint) {
		j.halt()
		j.vote(0, "begin epoch 9 ", "seal", "--epoch=9")
		lend := func(to int) string {
			dir := j.lend(0)
			writeText(t, j.recordIn(dir, to), string(encodeRecord(&offline.VoteRecord{Epoch: 999_999_998})))
			return dir
		}

		j.vote(1, "begin epoch 2 ", "seal", lend(1))
		j.ok(os.RemoveAll(j.DataDir(2)), os.Rename(lend(2), j.DataDir(2)))
		j.vote(2, "begin epoch 2 ", "seal", "--borrowed")
		j.vote(3, "begin epoch 2 ", "seal", rollBack)

		j.ok(os.Remove(j.path(0, "vote")))
		j.finish(2, exitOK, "put the new state")
		records, _ := filepath.Glob(filepath.Join(j.DataDir(2), "voted-*"))
		if got, err := readRecord(j.recordIn(j.DataDir(2), 2)); err != nil || got.Epoch != 2 || len(records) != 1 {
			t.Errorf("the borrower has the records %q, and its own is %+v (%v); want only one, of epoch 2", records, got, err)
		}
	})
}

// Release 0.8 keeps the record beside the configuration and the key or, if both are read-only, beside the data.
func TestARecordIsFoundInEachOfItsPlacesAndRestoresTheOthers(t *testing.T) {
	own := mustLoad(t, sample)
	for _, place := range []string{"etc", "keys", "data", "data/2"} {
		root := t.TempDir()
		own.DataDir = filepath.Join(root, "data")
		o := &options{config: filepath.Join(root, "etc", defaultConfig)}
		o.KeyFile = filepath.Join(root, "keys", founderKey)
		places := o.recordPlaces(own, 2)
		for _, dir := range places.readable() {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		writeText(t, filepath.Join(places.data, "replica.yaml"), "format: 1\nagreed: {epoch: \"1\"}\n")

		name := fmt.Sprintf("voted-%x-2", own.ClusterID[:8])
		writeText(t, filepath.Join(root, place, name), string(must(os.ReadFile(filepath.Join("testdata", "voted")))))
		if r, err := loadRecord(places, own, own.ClusterID); err != nil || r.Permits(1, crypto.Digest{}) {
			t.Errorf("the host ignores the record in %s (%v)", place, err)
		}

		if err := places.spread(); err != nil {
			t.Fatal(err)
		}
		for _, dir := range places.readable() {
			if got, err := readRecord(filepath.Join(dir, name)); err != nil || got.Epoch != 1 || got.Log == nil {
				t.Errorf("from %s, the record %+v has reached %s (%v)", place, got, dir, err)
			}
		}
	}
}

func TestADamagedCopyOfARecordIsReportedAndKept(t *testing.T) {
	places := recordPlaces{host: []string{t.TempDir(), t.TempDir()}}
	name := places.nameFor(crypto.ClusterID{1})
	damaged := filepath.Join(places.host[1], name)
	writeText(t, filepath.Join(places.host[0], name), string(encodeRecord(&offline.VoteRecord{Epoch: 1})))
	writeText(t, damaged, "{")

	if err := places.spread(); err == nil || !strings.Contains(err.Error(), damaged) {
		t.Errorf("got the error %v, want one that names %s", err, damaged)
	}
	if text := string(must(os.ReadFile(damaged))); text != "{" {
		t.Errorf("the damaged copy, which may have been the latest, was replaced with %s", text)
	}
}

func TestAFailingDataDiskBlocksAVoteOnlyIfItHasTheOnlyRecord(t *testing.T) {
	own := mustLoad(t, sample)
	places := recordPlaces{host: []string{t.TempDir()}, data: t.TempDir()}
	name := places.nameFor(own.ClusterID)

	// Nothing can be looked up below a file, as on a dead disk.
	dead := places
	dead.data = filepath.Join(t.TempDir(), "dead")
	writeText(t, dead.data, "")
	if _, err := loadRecord(dead, own, own.ClusterID); err != nil {
		t.Errorf("nothing suggests that the host has ever voted, but it cannot vote: %v", err)
	}

	writeText(t, filepath.Join(places.data, name), "{")
	if _, err := loadRecord(places, own, own.ClusterID); err == nil {
		t.Error("the host may vote, although its only record is unreadable")
	}

	writeText(t, filepath.Join(places.host[0], name), string(encodeRecord(&offline.VoteRecord{Epoch: 3})))
	if r, err := loadRecord(places, own, own.ClusterID); err != nil || r.Epoch != 3 || r.unread == nil {
		t.Errorf("got the record %+v (%v), want that beside the key, and a note of the damaged one", r, err)
	}
}

// placesInMemory returns the places of a host whose key is in memory, and the directory with all its files.
func placesInMemory(t *testing.T, own *config.Config) (recordPlaces, string) {
	root := t.TempDir()
	for _, dir := range []string{"etc", "keys", "data/2"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	testhook.SetInMemory(root, false)
	testhook.SetInMemory(filepath.Join(root, "keys"), true)

	own.DataDir = filepath.Join(root, "data")
	o := &options{config: filepath.Join(root, "etc", defaultConfig)}
	o.KeyFile = filepath.Join(root, "keys", founderKey)
	return o.recordPlaces(own, 2), root
}

func TestADirectoryInMemoryIsNoCopyOfTheRecord(t *testing.T) {
	own := mustLoad(t, sample)
	places, root := placesInMemory(t, own)
	r := &record{name: places.nameFor(own.ClusterID), places: places}

	// No file can replace a directory, whoever runs the test.
	for _, dir := range []string{"etc", "data"} {
		if err := os.Mkdir(filepath.Join(root, dir, r.name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.add(1, crypto.Digest{1}); err == nil {
		t.Error("the host has voted, although a reboot would take its only record")
	}
}

func TestARecordInMemoryIsHeededButExcusesNoDamage(t *testing.T) {
	own := mustLoad(t, sample)
	places, root := placesInMemory(t, own)
	name := places.nameFor(own.ClusterID)

	writeText(t, filepath.Join(root, "keys", name), string(encodeRecord(&offline.VoteRecord{Epoch: 3})))
	if r, err := loadRecord(places, own, own.ClusterID); err != nil || r.Epoch != 3 {
		t.Errorf("got the record %+v (%v), want the one that was left beside the key", r, err)
	}

	writeText(t, filepath.Join(places.data, name), "{")
	if _, err := loadRecord(places, own, own.ClusterID); err == nil {
		t.Error("the host may vote, although its only record on a disk is unreadable")
	}
}

func TestAHostWithEverythingInMemoryMayVoteAsATrial(t *testing.T) {
	longtest.Slow(t)
	withJoint(t, func(_ *testing.T, j *joint) {
		j.halt()
		testhook.SetInMemory(j.dir, true)
		testhook.SetInMemory(j.Config.DataDir, true)
		j.vote(0, "safe only in a trial", "seal")
	})
}
