package command

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// A record is a host's durable memory of its votes in one cluster.
type record struct {
	offline.VoteRecord
	name   string // name is that of its file in each of the places.
	places recordPlaces
	unread error // unread says why the copy in the data directory was left out, if it was.
}

// recordFile is the format of a record.
type recordFile struct {
	Note     string `json:"note"`
	Epoch    uint64 `json:"epoch"`
	State    string `json:"state"`
	Finished uint64 `json:"finished,omitempty"`
	First    uint64 `json:"first,omitempty"`
	Log      []byte `json:"log,omitempty"`

	RollbackUS int64 `json:"rollback_us,omitempty"`
}

const recordNote = "This file keeps the replica's key from signing two first states for one epoch. Do not delete it."

// loadRecord returns a replica's record for a cluster. own is its configuration.
func loadRecord(places recordPlaces, own *config.Config, cluster crypto.ClusterID) (*record, error) {
	r := &record{name: places.nameFor(cluster), places: places}
	if err := r.readCopies(); err != nil {
		return nil, fmt.Errorf("cannot read the record of this host's votes: %w. If it is damaged, delete it or move its "+
			"directory away, and vote with an --epoch above that of all earlier votes", err)
	}

	if own.ClusterID != cluster || own.Epoch < r.Finished { // The operator has gone back to an earlier configuration.
		r.Log = nil
	}
	return r, nil
}

// readCopies merges the copies into r. A failing data disk must not block the recovery that it has caused, so it is an
// error only if it holds the only copy.
func (r *record) readCopies() error {
	hasCopy := false
	for _, dir := range r.places.readable() {
		found, err := readRecord(filepath.Join(dir, r.name))
		switch {
		case err == nil:
			r.Merge(&found)
			hasCopy = hasCopy || (found.Epoch > 0 && !slices.Contains(r.places.memory, dir))
		case dir == r.places.data:
			r.unread = err
		default:
			return err
		}
	}

	if r.unread == nil || hasCopy {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(r.places.data, r.name)); err == nil {
		return r.unread
	}
	return nil
}

// readRecord returns the record in a file, or an empty one if the file does not exist.
func readRecord(path string) (v offline.VoteRecord, err error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return v, nil
	}
	if err != nil {
		return v, err
	}

	var f recordFile
	err = json.Unmarshal(text, &f)
	state, _ := hex.DecodeString(f.State) // The length is checked below.
	if err == nil && f.Log != nil {
		v.Log, err = offline.ParseTail(f.Log)
	}
	if err != nil || f.Epoch == 0 || len(state) != len(v.State) {
		return v, fmt.Errorf("%s is malformed", path)
	}

	v.Epoch = f.Epoch
	v.State = crypto.Digest(state)
	v.Finished = f.Finished
	v.First = f.First
	v.RollbackUS = f.RollbackUS
	return v, nil
}

// errVotedOtherwise is the error for a vote that needs a higher epoch.
var errVotedOtherwise = errors.New("this host has voted for another state, and a different vote needs a later epoch")

// add makes a vote durable, which must happen before anybody sees it.
func (r *record) add(epoch uint64, state crypto.Digest) error {
	if !r.Permits(epoch, state) {
		return errVotedOtherwise
	}
	r.Epoch = epoch
	r.State = state
	return r.save()
}

// finish makes it durable that the host finishes with won, and from now on answers for the log keep.
func (r *record) finish(won *ballot, keep *offline.Tail) error {
	r.Finish(won.plan.Epoch, won.state.State, won.state.N, keep)
	r.RollbackUS = max(r.RollbackUS, won.plan.TimeUS)
	return r.save()
}

// save writes the record to all its places. It succeeds if any copy that outlasts the data is durable, because
// loadRecord reads them all.
func (r *record) save() error {
	text := encodeRecord(&r.VoteRecord)
	var failures []error
	for _, dir := range r.places.host {
		if err := writeRecord(filepath.Join(dir, r.name), text); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) == len(r.places.host) {
		return fmt.Errorf("cannot record this host's vote on a disk: %w; copy the configuration into a writable directory "+
			"on a disk, and name that copy with -c from now on", errors.Join(failures...))
	}

	// A failing disk may be the reason for the recovery. The replica makes up for this copy when it starts.
	if r.places.hasData() {
		_ = writeRecord(filepath.Join(r.places.data, r.name), text)
	}
	return nil
}

func encodeRecord(v *offline.VoteRecord) []byte {
	f := recordFile{Note: recordNote, Epoch: v.Epoch, State: hex.EncodeToString(v.State[:]), RollbackUS: v.RollbackUS}
	if v.Log != nil {
		f.Finished = v.Finished
		f.First = v.First
		f.Log = v.Log.Append(nil)
	}
	text, _ := json.MarshalIndent(f, "", "  ") // These types can always be encoded.
	return append(text, '\n')
}

// writeRecord writes one copy, and leaves it to the owner of its directory, so that a service can read what root wrote.
func writeRecord(path string, text []byte) error {
	return createFor(serviceUser(filepath.Dir(path)), path, func() error { return file.WriteFileAtomic(path, text) })
}
