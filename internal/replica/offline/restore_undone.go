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

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/replica/setup"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/storage"
)

// A newerRecord is what a restore needs to know about one of RestoreOptions.Newer.
type newerRecord struct {
	name string
	acts []request.Act
	last uint64 // last is the last batch that the record covers.
}

// readNewer reads the newer records, one at a time.
func (o RestoreOptions) readNewer() (records []newerRecord, err error) {
	for _, name := range o.Newer {
		acts, last, err := o.readRecord(name)
		if err != nil {
			return nil, fmt.Errorf("cannot use %s as a newer record: %w", name, err)
		}
		records = append(records, newerRecord{name: name, acts: acts, last: last})
	}
	return records, nil
}

// undone compares e, the state of a backup, with the newer records. It warns of the batches that are dropped, and of
// each power that comes back. The records cause nothing but warnings, so they need not be trusted.
func (o RestoreOptions) undone(e *execution.Engine, of *backup.Header, newer []newerRecord) (warnings []string) {
	owners := founding.Owners(o.Config)
	for _, record := range newer {
		note := func(format string, args ...any) {
			warnings = append(warnings, escape.Printable("according to "+record.name+", "+fmt.Sprintf(format, args...)))
		}
		if record.last <= of.State.N {
			note("the cluster reached batch %d, which the backup includes; if it got further, all later revocations "+
				"are undone", record.last)
			continue
		}
		if record.last < math.MaxUint64 {
			note("the restore drops the batches after %d, up to at least %d, and the requests in them would be lost; "+
				"a seal keeps them, as long as one replica has its data (docs/recovery.md)", of.State.N, record.last)
		}
		grants, keys := powersAfter(record.acts)
		for _, g := range e.Grants() {
			later := grants[g.Name]
			if later["key"] != crypto.FormatPublicKey(g.Key[:]) {
				later = nil
			}
			kept, _ := request.ParseRights(later["rights"]) // A revoked name has none.
			if lost := g.Rights &^ kept; lost != 0 {
				note("the restore undoes a revocation: the key %s of client %+q gets back the rights %s; "+
					"repeat \"pbft revoke\" or \"pbft grant\"", crypto.FormatPublicKey(g.Key[:]), g.Name, lost)
			}
		}
		for _, v := range o.Config.Agreed() {
			restored := slices.ContainsFunc(of.Latest(), func(w config.Value) bool { return w.Value == v.Value })
			switch {
			case !restored || keys[v.Value]:
			case strings.HasPrefix(v.Name, "admins["):
				note("the restore undoes a revocation: %s is an administrator again; "+
					"use \"recover restore\" with --admin-key or --remove", owners.Label(v.Value))
			case strings.HasSuffix(v.Name, "].key"):
				note("the restore undoes a revocation: replica %s gets back the key %s; use \"recover restore\" with "+
					"--replica-key or --remove", owners.Label(request.Difference{Name: v.Name}.Member()), v.Value)
			}
		}
		for _, a := range record.acts {
			changesRules := a.Kind == request.ActSpace || a.Kind == request.ActChange || a.Kind == request.ActProgram
			if a.Batch > of.State.N && changesRules {
				note("the backup lacks act %d (%s): %v", a.Serial, a.Kind, a.Changes)
			}
		}
	}
	for _, p := range e.Proposals(false) {
		if p.State == request.ProposalOpen {
			warnings = append(warnings, fmt.Sprintf("proposal %s is open in the backup, and keeps its approvals even if it "+
				"was withdrawn or rejected later; check \"pbft proposals\"", p.ID()))
		}
	}
	return warnings
}

// powersAfter returns the values of each name's last grant in an audit trail, and the keys that administrators and
// replicas have at its end.
func powersAfter(acts []request.Act) (grants map[string]map[string]string, keys map[string]bool) {
	grants = map[string]map[string]string{}
	keys = map[string]bool{}
	for _, a := range acts {
		if a.Kind == request.ActStart || a.Kind == request.ActPresent { // The acts before these are incomplete.
			clear(grants)
			clear(keys)
		}

		grants[a.Client] = map[string]string{}
		for _, d := range a.Changes {
			grants[a.Client][d.Name] = d.After
			if d.Name == "admin" || strings.HasSuffix(d.Name, "].key") {
				keys[d.Before] = false
				keys[d.After] = true
			}
		}
	}
	return grants, keys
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
		memory += 512 + 4*len(a.Kind+a.Client) + 64*cap(a.Changes) // This allows for the maps and warnings of undone.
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

// readRecord returns the audit trail in a data directory, a backup or a JSON file, and the last batch that it covers.
func (o RestoreOptions) readRecord(name string) (acts []request.Act, last uint64, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = f.Close() }()
	var e *execution.Engine
	switch info, err := f.Stat(); {
	case err == nil && info.IsDir():
		i, err := storage.Inspect(name, execution.Expendable)
		if err != nil {
			return nil, 0, err
		}
		defer func() { _ = i.Close() }()
		if i.Cluster != o.From.ClusterID {
			return nil, 0, errors.New("it belongs to another cluster")
		}
		last = lastAnswered(i)
		if e, _, err = openHistory(i); err != nil {
			return nil, 0, err
		}
	case backup.IsFile(name):
		if e, err = loadBackup(f, o.From); err != nil {
			return nil, 0, err
		}
	default:
		if acts, err = readTrail(f); err != nil {
			return nil, 0, err
		}
		return acts, cmp.Or(acts[len(acts)-1].Batch, math.MaxUint64), nil // Earlier rules do not date their acts.
	}
	for page, _ := e.Acts(0); len(page) > 0; page, _ = e.Acts(uint64(len(acts))) {
		acts = append(acts, page...)
	}
	return acts, max(last, e.LastExecuted()), nil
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
