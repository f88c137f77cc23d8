package command

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// The record of a replica's votes must last as long as its key, but no single place does. A disk can be lost without
// the key, a move takes only the key and the data, and a container may keep nothing but its volume. There is therefore
// a copy in each place, and whichever survives restores the others.
//
// A directory in memory is no such place. A reboot would take the record, while a secret manager restores the key.

// recordPlaces are the directories that hold the copies of one replica's records.
type recordPlaces struct {
	index int

	// host holds the directories of the configuration and of the key, and the parent of the data directory.
	host []string
	// memory holds those of them that are left out of host because they are in memory. They are only read.
	memory []string
	// trial is set if all of them are in memory, as in a temporary directory. None is left out then.
	trial bool
	// data is the replica's data directory. It is empty if that holds a copy, whose lender could have put anything there.
	data string
}

// recordPlaces returns the places of a replica of the configuration c.
func (o *options) recordPlaces(c *config.Config, index int) recordPlaces {
	data, _ := c.LocateData(index) // loadConfig has checked the path.
	host := []string{filepath.Dir(o.config), filepath.Dir(data)}
	if key := o.of(c, index).KeyFile; key != "" {
		host = append(host, filepath.Dir(key))
	}

	slices.Sort(host)
	host = slices.Compact(host)

	lasting := slices.DeleteFunc(slices.Clone(host), platform.InMemory)
	if len(lasting) == 0 {
		return recordPlaces{index: index, host: host, trial: true, data: data}
	}

	memory := slices.DeleteFunc(host, func(dir string) bool { return slices.Contains(lasting, dir) })
	return recordPlaces{index: index, host: lasting, memory: memory, data: data}
}

// recordName matches the name of a record's file, and captures the replica's index.
var recordName = regexp.MustCompile(`^voted-[0-9a-f]{16}-(\d+)$`)

func (p recordPlaces) nameFor(cluster crypto.ClusterID) string {
	return fmt.Sprintf("voted-%x-%d", cluster[:8], p.index)
}

// readable returns all directories that may hold a copy.
func (p recordPlaces) readable() []string {
	all := slices.Concat(p.host, p.memory, []string{p.data})
	return slices.DeleteFunc(all, func(dir string) bool { return dir == "" })
}

// hasData reports whether the data directory is in use. Until it is, it must stay missing or empty, because a disk may
// yet be mounted there.
func (p recordPlaces) hasData() bool {
	if p.data == "" {
		return false
	}
	agreed, _ := storage.Agreed(p.data)
	return agreed != nil
}

// names returns the names of the replica's records. There is one for each cluster in which it has voted, including
// those that a restore was to begin.
func (p recordPlaces) names() (names []string) {
	for _, dir := range p.readable() {
		entries, _ := os.ReadDir(dir) // The directory may be missing, or closed to a service.
		for _, e := range entries {
			if found := recordName.FindStringSubmatch(e.Name()); found != nil && found[1] == strconv.Itoa(p.index) {
				names = append(names, e.Name())
			}
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// lastRollbackUS returns the time of the last rollback that the replica has finished in any cluster, or 0.
func (p recordPlaces) lastRollbackUS() (last int64) {
	for _, name := range p.names() {
		for _, dir := range p.readable() {
			found, _ := readRecord(filepath.Join(dir, name)) // loadRecord and spread report damage.
			last = max(last, found.RollbackUS)
		}
	}
	return last
}

// recordNotSpread is the warning for an error of spread.
const recordNotSpread = "cannot update every copy of the record of this replica's votes; " +
	"keep the files voted-* on a disk for as long as its key, and delete any that is damaged"

// spread brings all copies of the replica's records up to date. It returns an error if one of them is damaged, or if
// the data directory could not take its copy. The other places may well be read-only.
func (p recordPlaces) spread() (err error) {
	for _, name := range p.names() {
		err = errors.Join(err, p.spreadRecord(name))
	}
	return err
}

func (p recordPlaces) spreadRecord(name string) (failed error) {
	// A copy that cannot be read may be the latest one, so it is never overwritten.
	var latest offline.VoteRecord
	copies := map[string][]byte{}
	for _, dir := range p.readable() {
		found, err := readRecord(filepath.Join(dir, name))
		if err == nil {
			latest.Merge(&found)
			copies[dir] = encodeRecord(&found)
		} else if !errors.Is(err, fs.ErrPermission) { // Only root can read what it has written beside the configuration.
			failed = errors.Join(failed, err)
		}
	}
	if latest.Epoch == 0 {
		return failed
	}

	text := encodeRecord(&latest)
	update := func(dir string) error {
		if old, known := copies[dir]; !known || bytes.Equal(old, text) {
			return nil
		}
		return writeRecord(filepath.Join(dir, name), text)
	}
	for _, dir := range p.host {
		_ = update(dir)
	}
	if p.hasData() {
		failed = errors.Join(failed, update(p.data))
	}
	return failed
}
