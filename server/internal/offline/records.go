package offline

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// This file reads the records in a host's Evidence.

// A record is what a rollback needs to know about a data directory, a backup or a saved audit trail.
type record struct {
	name   string
	named  bool  // named is set if the operator has given it.
	unread error // unread says why a directory that was found on the host is of no use.

	cluster  crypto.ClusterID
	acts     []request.Act
	last     uint64 // last is the last batch that the record covers.
	rollback rules.Rollback
	revision int64 // revision is etcd's, as of the saved state.
}

var errOtherCluster = errors.New("it belongs to another cluster")

// read reads the records of a cluster and of its successors, one at a time.
func (v Evidence) read(cluster crypto.ClusterID) (records []record, err error) {
	for _, name := range v.Newer {
		x, err := v.readRecord(name, cluster)
		if err != nil {
			return nil, fmt.Errorf("cannot use %s as a newer record: %w", name, err)
		}
		x.named = true
		records = append(records, x)
	}

	for _, dir := range v.Found {
		if agreed, err := storage.Agreed(dir); (agreed == nil && err == nil) || slices.Contains(v.Newer, dir) {
			continue
		}

		// Damage may be the reason for the recovery, and a drill may run beside the cluster.
		x, err := v.readRecord(dir, cluster)
		if !errors.Is(err, errOtherCluster) && !errors.Is(err, file.ErrLocked) {
			x.unread = err
			records = append(records, x)
		}
	}
	return records, nil
}

// A grant is what an act gives to a name. It is zero in a revocation.
type grant struct {
	key    string
	rights request.Rights
}

func grantIn(a request.Act) (g grant) {
	for _, d := range a.Changes {
		switch d.Name {
		case "key":
			g.key = d.After
		case "rights":
			g.rights, _ = request.ParseRights(d.After) // A revoked name has none.
		}
	}
	return g
}

// powers says who may do what at some point of an audit trail.
type powers struct {
	grants   map[string]grant  // by name
	replicas map[string]string // the keys, by index
	admins   []string          // sorted
	owners   rules.Owners
}

func powersAfter(acts []request.Act) (p powers) {
	for _, a := range acts {
		p.apply(a)
	}
	return p
}

func (p *powers) apply(a request.Act) {
	// The acts before a start are incomplete.
	if p.grants == nil || a.Kind == request.ActStart || a.Kind == request.ActPresent {
		*p = powers{grants: map[string]grant{}, replicas: map[string]string{}, owners: rules.Owners{}}
	}

	for _, d := range a.Changes {
		organisation, isOrganisation := strings.CutPrefix(d.Name, rules.OrganisationsName+".")
		switch {
		case d.Name == "key":
			p.grants[a.Client] = grantIn(a)
		case d.Name == "admin":
			p.admins = rules.Without(append(p.admins, d.After), []string{d.Before, ""})
			slices.Sort(p.admins)
		case isOrganisation:
			for member := range strings.SplitSeq(d.After, ",") {
				p.owners[member] = organisation
			}
		case strings.HasSuffix(d.Name, "].key"):
			p.replicas[d.Member()] = d.After
		}
	}
}

// keysIn returns the keys that some acts give or take away.
func keysIn(acts []request.Act) map[string]bool {
	keys := map[string]bool{}
	for _, a := range acts {
		for _, d := range a.Changes {
			if d.Name == "key" || d.Name == "admin" || strings.HasSuffix(d.Name, "].key") {
				keys[d.Before] = true
				keys[d.After] = true
			}
		}
	}
	return keys
}

// These limits on a saved audit trail are in bytes. maxRecord applies both to its text and to the memory that it needs.
const maxRecord, maxSavedAct = 256 << 20, 1 << 20

// readTrail decodes the output of "pbft audit --json". It takes one act at a time, because a few bytes of JSON can
// decode to hundreds.
func readTrail(r io.Reader) (acts []request.Act, err error) {
	in := &io.LimitedReader{R: io.LimitReader(r, maxRecord), N: maxSavedAct}
	d := json.NewDecoder(in)
	memory := 0
	first, err := d.Token()
	for ; first == json.Delim('[') && d.More(); in.N = maxSavedAct {
		var a struct {
			Serial, Batch uint64
			Kind, Client  string
			Changes       []request.Difference
		}
		err = d.Decode(&a)
		memory += 512 + 4*len(a.Kind+a.Client) + 64*cap(a.Changes) // This allows for the maps and warnings of a review.
		for _, c := range a.Changes {
			memory += 4 * len(c.Name+c.Before+c.After)
		}
		if memory > maxRecord || (err != nil && in.N == 0) {
			return nil, fmt.Errorf("it is too large at act %d: the limits are %d MiB for an act and %d MiB of memory in "+
				"all; use a backup or a data directory instead", len(acts)+1, maxSavedAct>>20, maxRecord>>20)
		}
		if err != nil || a.Serial != uint64(len(acts)+1) {
			return nil, errors.Join(errPartialTrail, err)
		}
		acts = append(acts, request.Act{Serial: a.Serial, Batch: a.Batch, Kind: a.Kind, Client: a.Client, Changes: a.Changes})
	}
	if last, _ := d.Token(); last != json.Delim(']') || len(acts) == 0 {
		return nil, errors.Join(errPartialTrail, err)
	}
	return acts, nil
}

var errPartialTrail = errors.New(`it is not the complete output of "pbft audit --json"`)

// readRecord reads a data directory, a backup or a JSON file.
func (v Evidence) readRecord(name string, cluster crypto.ClusterID) (x record, err error) {
	x = record{name: name, cluster: cluster}
	f, err := os.Open(name)
	if err != nil {
		return x, err
	}
	defer func() { _ = f.Close() }()

	switch info, statErr := f.Stat(); {
	case statErr == nil && info.IsDir():
		err = v.readDirectory(&x)
	case backup.IsFile(name):
		err = v.readBackup(&x, f)
	default:
		err = x.takeTrail(f)
	}
	return x, err
}

// takeTrail fills in the record from a saved audit trail.
func (x *record) takeTrail(r io.Reader) (err error) {
	if x.acts, err = readTrail(r); err == nil {
		x.last = cmp.Or(x.acts[len(x.acts)-1].Batch, math.MaxUint64) // Earlier rules do not date their acts.
	}
	return err
}

// take fills in the record from the state of an engine.
func (x *record) take(e *execution.Engine) {
	x.acts = allActs(e)
	x.last = max(x.last, e.LastExecuted())
	x.rollback = e.LastRollback()
	x.revision = etcd.RevisionOf(e.Entries())
}

// readBackup tries each configuration, because the backup may have been signed with later keys.
func (v Evidence) readBackup(x *record, f io.ReaderAt) (failed error) {
	for _, from := range v.Files {
		e, err := loadBackup(f, from)
		if err == nil {
			x.cluster = from.ClusterID
			x.take(e)
			return nil
		}
		failed = cmp.Or(failed, err)
	}
	return failed
}

// readDirectory executes all that is readable of a log. A revocation that the replica has only accepted may have been
// answered too.
func (v Evidence) readDirectory(x *record) (err error) {
	i, err := storage.Inspect(x.name, execution.Expendable)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, i.Close()) }()

	descends := func(c *config.Config) bool {
		ids := append([]crypto.ClusterID{c.ClusterID}, c.FormerIDs...)
		at := slices.Index(ids, i.Cluster)
		return at >= 0 && slices.Contains(ids[at:], x.cluster)
	}
	isKnown := i.Cluster == x.cluster || slices.ContainsFunc(v.Files, descends)

	c := setup.Engine(i.Config, i.Replica)
	c.SaveBytes = math.MaxInt
	c.Bodies = i.Bodies
	e, loaded, err := execution.Open(c, noApplication{}, i.State)
	if !isKnown && (err != nil || !v.branchesOff(x.cluster, i.Cluster, allActs(e))) {
		return errOtherCluster
	}
	x.cluster = i.Cluster
	x.last = lastAnswered(i)
	if err != nil {
		return err
	}

	sealed, err := i.Sealed()
	if err == nil && !sealed { // A directory that has not been started since its last seal has no log.
		err = executeLog(e, x.name, i, loaded)
	}
	if err == nil {
		x.take(e)
	}
	return err
}

// branchesOff reports whether the audit trail of another cluster shows that it was restored from the given one, or from
// one of its former clusters. Only the configurations on the other cluster's own hosts say so too.
func (v Evidence) branchesOff(cluster, other crypto.ClusterID, acts []request.Act) bool {
	line := []crypto.ClusterID{cluster}
	for _, file := range v.Files {
		if file.ClusterID == cluster {
			line = append(line, file.FormerIDs...)
		}
	}

	isOrigin := func(id crypto.ClusterID) bool {
		return slices.ContainsFunc(acts, func(a request.Act) bool { return restoreIn(a).Before == crypto.Digest(id).Hex() })
	}
	return !slices.Contains(line, other) && slices.ContainsFunc(line, isOrigin)
}

func executeLog(e *execution.Engine, dir string, i *storage.Inspection, loaded *execution.Loaded) error {
	log, err := readWholeLog(dir, i, loaded.Restored(), nil)
	if err != nil {
		return err
	}

	tail := log.tail().Trimmed(0)
	if err := log.keepAccepted(tail, tail.Last()); err != nil {
		return err
	}
	for _, batch := range loggedBatches(log.Replica()) {
		batch.Checkpoint = false
		e.Execute(&batch)
	}
	return nil
}

// ReviewStaged repeats a Review for a rollback whose state is in dir, and ends with batch last of the given cluster. It
// serves a host that has learnt more since it voted. The configurations have been compared before, and are left out.
func (v Evidence) ReviewStaged(dir string, cluster crypto.ClusterID, last uint64, barred []string) error {
	records, err := v.read(cluster)
	if err != nil {
		return err
	}

	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return err
	}
	defer func() { _ = i.Close() }() // Nothing has been written.
	e, _, err := openHistory(i)
	if err != nil {
		return err
	}

	settings := config.EncodeValues(i.Config.Agreed())
	o := &Outcome{
		Time: time.UnixMicro(e.LastRollback().TimeUS), Config: i.Config, Grants: grantsInForce(e),
		barred: barred, past: past{cluster: cluster, settings: settings, last: last, acts: allActs(e)},
	}
	v.Files = nil
	_, err = v.review(o, records)
	return err
}

// StagedGrants returns the grants that are in force in the state that a recovery has prepared in dir.
func StagedGrants(dir string) ([]request.Grant, error) {
	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return nil, err
	}
	defer func() { _ = i.Close() }() // Nothing has been written.
	e, _, err := openHistory(i)
	if err != nil {
		return nil, err
	}
	return grantsInForce(e), nil
}

// Foresee returns the keys that a rollback brings back, for a host that has yet to fetch its state. That state ends
// with batch last of the given cluster, so the beginning of each record's audit trail stands in for it.
func (v Evidence) Foresee(next *config.Config, cluster crypto.ClusterID, last uint64, barred []string) []Revival {
	v.Newer = nil
	records, _ := v.read(cluster) // Only a named record can make it fail.

	r := newReview(nil)
	for _, x := range records {
		kept := actsUpTo(x.acts, cluster, last)
		r.Outcome = &Outcome{Config: next, barred: barred, past: past{cluster: cluster, last: last, acts: kept}}
		for name, g := range powersAfter(kept).grants { //maporder: the revivals are sorted
			if key, err := crypto.ParsePublicKey(g.key); err == nil && !slices.Contains(barred, g.key) {
				r.Grants = append(r.Grants, request.Grant{Name: name, Key: request.Key(key)})
			}
		}
		r.compareRecord(x)
	}
	return slices.DeleteFunc(r.sorted(), func(x Revival) bool { return x.Lacking || slices.Contains(v.Keep, x.Key) })
}

// actsUpTo returns the acts of a trail that the state after batch last of a cluster has too.
func actsUpTo(acts []request.Act, cluster crypto.ClusterID, last uint64) []request.Act {
	began := slices.IndexFunc(acts, func(a request.Act) bool { return restoreIn(a).After == crypto.Digest(cluster).Hex() })
	for i := began + 1; i < len(acts); i++ {
		if acts[i].Batch > last || acts[i].Kind == request.ActRestore {
			return acts[:i]
		}
	}
	return acts
}

// restoreIn returns the ids of the clusters before and after an act. They are empty unless it is a restore.
func restoreIn(a request.Act) request.Difference {
	for _, d := range a.Changes {
		if a.Kind == request.ActRestore && d.Name == "cluster_id" {
			return d
		}
	}
	return request.Difference{}
}

// loadBackup returns an engine that holds the state of a backup in memory. It verifies the whole state first, because
// anybody can append forged pieces to a genuine header until they fill the memory.
func loadBackup(r io.ReaderAt, from *config.Config) (*execution.Engine, error) {
	in, err := backup.NewReader(io.NewSectionReader(r, 0, math.MaxInt64), from)
	for err == nil {
		_, err = in.Next()
	}
	if errors.Is(err, io.EOF) {
		in, err = backup.NewReader(io.NewSectionReader(r, 0, math.MaxInt64), from)
	}
	if err != nil {
		return nil, err
	}
	cfg, err := from.WithShared(config.EncodeValues(in.Header.Latest()))
	if err != nil {
		return nil, err
	}
	c := setup.Engine(cfg, 0)
	c.MaxStateBytes = math.MaxInt
	e, err := execution.New(c, noApplication{})
	if err != nil {
		return nil, err
	}
	return e, adopt(e, in)
}
