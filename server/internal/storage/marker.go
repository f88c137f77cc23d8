package storage

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Format is the format version of a data directory as a whole.
const Format = 1

// markerName is the name of the marker, the file that says which replica the directory belongs to.
const markerName = "replica.yaml"

const markerHead = "# The data directory of one replica. Never edit it, restore an old copy of it, or give\n" +
	"# it to another replica. docs/operations.md says what to do instead.\n"

// Identity identifies the replica whose data a directory holds, and the configuration under which that data was
// written.
type Identity struct {
	Cluster     crypto.ClusterID
	Replica     int
	Incarnation uint32
	// Agreed lists the configuration values that all replicas must agree on.
	Agreed []config.Value
}

// marker is the contents of the marker file.
type marker struct {
	Format      int               `yaml:"format"`
	Cluster     string            `yaml:"cluster"`
	Replica     int               `yaml:"replica"`
	Incarnation uint32            `yaml:"incarnation"`
	Agreed      map[string]string `yaml:"agreed"`
}

func (id *Identity) marker() *marker {
	m := &marker{
		Format: Format, Cluster: hex.EncodeToString(id.Cluster[:]), Replica: id.Replica, Incarnation: id.Incarnation,
		Agreed: map[string]string{},
	}
	for _, v := range id.Agreed {
		m.Agreed[v.Name] = v.Value
	}
	return m
}

// cluster parses the cluster ID.
func (m *marker) cluster() (crypto.ClusterID, error) {
	id, err := hex.DecodeString(m.Cluster)
	if err != nil || len(id) != len(crypto.ClusterID{}) {
		return crypto.ClusterID{}, fmt.Errorf("cluster must be 64 hexadecimal digits, got %q", m.Cluster)
	}
	return crypto.ClusterID(id), nil
}

// sealedEpoch returns the epoch that the directory began with. It is 0 unless the cluster was sealed or restored.
func (m *marker) sealedEpoch() uint64 {
	epoch, _ := strconv.ParseUint(m.Agreed["epoch"], 10, 64) // absent means 0
	return epoch
}

// readMarker returns the marker of dir, or nil if there is none.
func readMarker(dir string) (*marker, error) {
	name := filepath.Join(dir, markerName)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("marker of the data directory: %w", err)
	}

	// Read the format on its own first, because a later format may have entirely different keys.
	var first struct{ Format int }
	switch err := yaml.Unmarshal(text, &first); {
	case err != nil:
		return nil, unreadable(name, err)
	case first.Format == 0:
		return nil, unreadable(name, errors.New("it names no format"))
	case first.Format != Format:
		return nil, fmt.Errorf("%s has format %d, but this server reads format %d: run the version that wrote it",
			name, first.Format, Format)
	}

	m := &marker{}
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(m); err != nil {
		return nil, unreadable(name, err)
	}
	return m, nil
}

// unreadable returns the error for a marker that cannot be parsed. It is deliberately not a file.DamageError:
// the data may be intact, or may not even be a replica's, so it must not be set aside.
func unreadable(name string, err error) error {
	return fmt.Errorf("%s is damaged, or was written by a later version: %w. Run the version that wrote it; if there is "+
		"none, replace the disk, and start with an empty data directory", name, err)
}

// claim checks that dir belongs to id. If dir is empty, it writes a marker for id and reports that the
// directory is new.
func claim(dir string, id *Identity) (isNew bool, err error) {
	want := id.marker()
	have, err := readMarker(dir)
	if err != nil {
		return false, err
	}
	if have != nil {
		return false, have.match(filepath.Join(dir, markerName), want)
	}

	// Without a marker, the directory must be empty, apart from what remains after data has been set aside, the
	// founding mark, and the temporary files of interrupted writes.
	entries, err := platform.ReadDir(dir)
	if err != nil {
		return false, fmt.Errorf("data directory: %w", err)
	}
	for _, e := range entries {
		name := e.Name()
		remains := slices.Contains([]string{lockName, asideName, proofsName}, name) || strings.HasPrefix(name, votedPrefix)
		if !remains && filepath.Ext(name) != ".tmp" {
			return false, fmt.Errorf("data directory %s holds %s but no %s: it does not belong to this service, or is "+
				"damaged; set data_dir to another directory, or to an empty one", dir, name, markerName)
		}
	}
	return true, writeMarker(dir, id)
}

// Agreed returns the values that the replicas had agreed on when a data directory was created, sorted by name.
// It returns nil if the directory has no marker.
func Agreed(dir string) (values []config.Value, err error) {
	m, err := readMarker(dir)
	if m == nil || err != nil {
		return nil, err
	}

	for _, name := range slices.Sorted(maps.Keys(m.Agreed)) {
		values = append(values, config.Value{Name: name, Value: m.Agreed[name]})
	}
	return values, nil
}

// Matches returns an error if a data directory has a marker that does not match id.
func Matches(dir string, id *Identity) error {
	m, err := readMarker(dir)
	if m == nil || err != nil {
		return err
	}
	return m.match(filepath.Join(dir, markerName), id.marker())
}

// Reclaim assigns a data directory to id. The directory must hold no votes and no state.
func Reclaim(dir string, id *Identity) error { return writeMarker(dir, id) }

func writeMarker(dir string, id *Identity) error {
	text, err := yaml.Marshal(id.marker())
	if err != nil {
		return fmt.Errorf("marker: %w", err)
	}
	return file.WriteFileAtomic(filepath.Join(dir, markerName), append([]byte(markerHead), text...))
}

// catchUp is the advice for a host that has missed a seal or a restore.
const catchUp = `ask the other organisations for their votes, and run "pbftd recover finish --fetch *.vote" ` +
	`(see "If you missed a recovery" in docs/recovery.md)`

// match returns an error if the marker differs from the one that the configuration calls for.
func (m *marker) match(name string, want *marker) error {
	differs := func(what string, have, wanted any, cure string) error {
		return fmt.Errorf("%s: %s is %v, but the configuration has %v: %s", name, what, have, wanted, cure)
	}

	switch {
	case m.Cluster != want.Cluster && want.sealedEpoch() > 0:
		return differs("cluster", m.Cluster, want.Cluster, "if this is a different cluster, give it its own data_dir. "+
			"If it was restored from a backup of this one, "+catchUp)
	case m.Cluster != want.Cluster:
		return differs("cluster", m.Cluster, want.Cluster,
			"if this is a different cluster, such as the one after a rehearsal, give it its own data_dir. "+
				"A file without cluster_id derives the id from the addresses under nodes. If only those have changed, keep "+
				"the cluster and its data by adding the line \"cluster_id: "+m.Cluster+
				"\" to the file of every replica and client")
	case m.Replica != want.Replica:
		return differs("replica", m.Replica, want.Replica,
			"start the replica that this data belongs to, or set data_dir to the parent of this replica's own directory. "+
				"A new replica starts with an empty directory, never with a copy")
	case m.Incarnation != want.Incarnation:
		return differs("incarnation", m.Incarnation, want.Incarnation, "this is the data of another replica")
	}

	have := m.sealedEpoch()
	wanted := want.sealedEpoch()
	if have < wanted {
		return differs("epoch", have, wanted,
			"this directory is from before the cluster was sealed. To catch up, "+catchUp)
	}

	// Compare the keys of both sides, so that a value that only one of them has counts as a difference.
	all := maps.Clone(want.Agreed)
	maps.Copy(all, m.Agreed)
	for _, k := range slices.Sorted(maps.Keys(all)) {
		if m.Agreed[k] != want.Agreed[k] {
			return differs(k, cmp.Or(m.Agreed[k], "not there"), cmp.Or(want.Agreed[k], "not there"), howToChange(k))
		}
	}
	return nil
}

// howToChange returns the advice for an operator who has edited the named agreed value in the configuration file.
func howToChange(name string) string {
	if name == "state_machine" || name == "client_window" {
		return "a cluster cannot change this value, because its state depends on it. Restore the old value, " +
			"or create another cluster with \"pbftd init\""
	}
	return "editing the file does not change a value that the replicas have agreed on. " +
		"Restore the old value; docs/recovery.md explains how to change it with \"pbftd recover seal\""
}
