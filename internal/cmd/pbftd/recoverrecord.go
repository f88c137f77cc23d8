package pbftd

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
	"github.com/pbft-go/pbft/internal/replica/offline"
	"github.com/pbft-go/pbft/server/storage/file"
)

// A record is a host's durable memory of its votes in one cluster. It must outlast the data, so it lies beside the
// configuration and the key, like the founding record.
type record struct {
	offline.VoteRecord
	paths    []string
	fallback string // fallback lies beside the data, and is written only if all of paths are read-only.
}

// recordFile is the format of a record.
type recordFile struct {
	Note     string `json:"note"`
	Epoch    uint64 `json:"epoch"`
	State    string `json:"state"`
	Finished uint64 `json:"finished,omitempty"`
	First    uint64 `json:"first,omitempty"`
	Log      []byte `json:"log,omitempty"`
}

const recordNote = "This file keeps the replica's key from signing two first states for one epoch. Do not delete it."

// loadRecord returns the record of the replica that o locates, for a cluster. own is its configuration.
func loadRecord(o *options, own *config.Config, cluster crypto.ClusterID) (*record, error) {
	name := fmt.Sprintf("voted-%x-%d", cluster[:8], o.Index)
	data, _ := own.LocateData(o.Index) // loadConfig has checked the path.
	r := &record{
		paths:    []string{filepath.Join(filepath.Dir(o.config), name)},
		fallback: filepath.Join(filepath.Dir(data), name),
	}
	if key := o.of(own, o.Index).KeyFile; key != "" {
		r.paths = slices.Compact(append(r.paths, filepath.Join(filepath.Dir(key), name)))
	}

	for _, path := range append(slices.Clone(r.paths), r.fallback) {
		found, err := readRecord(path)
		if err != nil {
			return nil, fmt.Errorf("cannot read the record of this host's votes: %w. If it is damaged, delete it, and "+
				"vote with an --epoch above that of all earlier votes", err)
		}
		if found.Epoch > r.Epoch || (found.Epoch == r.Epoch && found.Finished > r.Finished) {
			r.VoteRecord = found
		}
	}

	if own.ClusterID != cluster || own.Epoch < r.Finished { // The operator has gone back to an earlier configuration.
		r.Log = nil
	}
	return r, nil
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
	return r.save()
}

// addPasted is like add, for the commands that take their epoch from the configuration next. If it fails, it deletes
// the state s.
func addPasted(o *options, next *config.Config, s *offline.Sealed) error {
	r, err := loadRecord(o, next, next.ClusterID)
	if err == nil {
		err = r.add(next.Epoch, s.State)
	}
	if errors.Is(err, errVotedOtherwise) {
		err = fmt.Errorf("%w: on every host, write \"epoch: %d\" into %s, and repeat the command", err, r.Epoch+1, o.config)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(s.Dir))
	}
	return nil
}

// save writes the record. It succeeds if any copy is durable, because loadRecord takes the latest.
func (r *record) save() error {
	f := recordFile{Note: recordNote, Epoch: r.Epoch, State: hex.EncodeToString(r.State[:])}
	if r.Log != nil {
		f.Finished = r.Finished
		f.First = r.First
		f.Log = r.Log.Append(nil)
	}
	text, _ := json.MarshalIndent(f, "", "  ") // These types can always be encoded.
	text = append(text, '\n')

	var failures []error
	for _, path := range r.paths {
		if err := file.WriteFileAtomic(path, text); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) < len(r.paths) {
		return nil
	}

	if err := file.WriteFileAtomic(r.fallback, text); err != nil {
		return fmt.Errorf("cannot record this host's vote: %w", errors.Join(append(failures, err)...))
	}
	return nil
}
