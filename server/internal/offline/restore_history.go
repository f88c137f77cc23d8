package offline

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// importBytes is the size of the records that an importer stores with one sync.
const importBytes = 8 << 20

// recordOverhead is the memory that a record takes besides its content, in bytes.
const recordOverhead = 256

// restoreHistory stores the history of a backup, whose state has been read, and that of its bases.
func restoreHistory(e *execution.Engine, in *backup.Reader, o RestoreOptions) (warnings []string, err error) {
	if o.SkipHistory {
		return []string{"the history is left out, so " + lacksHistory(o.Config)}, nil
	}
	var bases []*backup.History
	for _, name := range o.Bases {
		base, err := importBase(e, name, o.From, in.Header)
		if err != nil {
			return nil, fmt.Errorf("its base %s: %w", name, err)
		}
		bases = append(bases, base)
	}
	if err := importHistory(e, in); err != nil {
		return nil, err
	}
	if err := in.History.CheckBases(bases); err != nil {
		return nil, backup.NameBase(err, o.Bases)
	}
	if len(bases) > 0 {
		if err := checkSeries(e); err != nil {
			return nil, err
		}
	}

	warnings = in.History.Warnings()
	if in.History == nil {
		warnings = append(warnings, "the backup has no history, so "+lacksHistory(o.Config))
	}
	size := e.SavedHistoryBytes()
	keep := int64(o.Config.HistoryLimit())
	if in.History != nil && keep != config.All && size > keep {
		warnings = append(warnings, fmt.Sprintf("the restored history takes %d MiB, but history_keep is %d MiB, so a "+
			"replica deletes the oldest batches as it starts. To keep them, write \"history_keep: all\" in the new "+
			"configuration before you start any replica", size>>20+1, keep>>20))
	}
	return warnings, nil
}

// lacksHistory says what a cluster cannot do if it is restored without a history.
func lacksHistory(c *config.Config) string {
	const receipts = "the receipts for all earlier requests are gone, unless their owners have saved them"
	if c.StateMachine == "log" {
		return "the new cluster cannot list the entries of the old log, and " + receipts
	}
	return receipts
}

// importBase verifies the backup in the named file, and stores its history.
func importBase(e *execution.Engine, name string, from *config.Config, newest *backup.Header) (*backup.History, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, errors.Unwrap(err) // The caller adds the file's name.
	}
	defer func() { _ = f.Close() }()
	in, err := backup.NewReader(f, from)
	if err == nil && in.Header.State.N > newest.State.N {
		err = errors.New("it is the newer of the two: restore the newest backup of a series")
	}
	for err == nil {
		_, err = in.Next()
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	err = importHistory(e, in)
	return in.History, err
}

func importHistory(e *execution.Engine, in *backup.Reader) error {
	to := newImporter(e)
	if err := in.ReadHistory(to.add); err != nil {
		return err
	}
	return to.flush()
}

// checkSeries compares the restored history with the tree of the newest backup. Each file has been compared with its
// own tree, but an increment may have filled a gap whose links are in a base.
func checkSeries(e *execution.Engine) error {
	var audit archive.Audit
	for r := range e.Records(1, archive.MaxBatch, false) {
		audit.Add(r)
	}
	audit.Finish(new(e.HistoryTree()))

	if len(audit.Altered) > 0 {
		return fmt.Errorf("the series contradicts the certified history tree at batch %v: one of its backups has been "+
			"altered, or is from another history", audit.Altered)
	}
	return nil
}

// An importer adds verified records to an engine's history, many at a time.
type importer struct {
	engine  *execution.Engine
	held    archive.Holdings // held is what the engine had at first.
	waiting []*archive.Record
	bytes   int
}

func newImporter(e *execution.Engine) *importer { return &importer{engine: e, held: e.Holdings()} }

func (in *importer) add(r *archive.Record) error {
	if in.held[archive.Events].Contains(r.Header.N) { // Results without events would replace the outputs that are held.
		r.Keep(archive.Whole &^ (1<<archive.Results | 1<<archive.Events))
	}

	in.waiting = append(in.waiting, r)
	in.bytes += recordOverhead + r.Size()
	if in.bytes < importBytes {
		return nil
	}
	return in.flush()
}

func (in *importer) flush() error {
	if len(in.waiting) == 0 {
		return nil
	}

	err := in.engine.ImportHistory(in.waiting)
	in.waiting = nil
	in.bytes = 0
	return err
}
