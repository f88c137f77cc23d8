package offline

import (
	"bufio"
	"errors"
	"io"
	"math"

	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
)

// dumpPage is the number of bytes of operations that Dump reads at a time.
const dumpPage = 1 << 20

// Dump prints the history in the data directory of a stopped replica as one line of JSON, and returns the ranges of
// batches that are missing from it. It does not modify the directory.
func Dump(dir string, out io.Writer) (missing []execution.Range, err error) {
	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, i.Close()) }()
	e, lost, err := openHistory(i)
	if err != nil {
		return nil, err
	}
	w := bufio.NewWriterSize(out, 64<<10)
	_, _ = w.WriteString("[") // Flush returns the error
	line := []byte(nil)
	started := false
	for next := uint64(1); next > 0; {
		page := e.Dump(next, dumpPage)
		if page.Begin > next {
			missing = append(missing, execution.Range{First: next, Last: page.Begin - 1})
		}
		for k := range page.Entries {
			x := &page.Entries[k]
			line = line[:0]
			if started {
				line = append(line, ", "...)
			}
			started = true
			_, _ = w.Write(wire.AppendDumpEntry(line, x.Client, x.Number, x.Op))
		}
		next = page.Next
	}
	if lost.First > 0 {
		missing = append(missing, lost)
	}
	if p := e.TakeSave(); p != nil { // the engine found damage, and Commit returns it
		return missing, p.Commit()
	}
	_, _ = w.WriteString("]\n")
	return missing, w.Flush()
}

// openHistory returns an engine with a directory's whole history, and the range of batches at its end that the disk has
// lost. Batches that are only in the log are executed again, as when a replica starts. The application is left out,
// because it has no influence on which requests are executed.
func openHistory(i *storage.Inspection) (*execution.Engine, execution.Range, error) {
	return replayHistory(i, noApplication{})
}

// replayHistory is like openHistory, but takes the results of the batches in the log from an application.
func replayHistory(
	i *storage.Inspection, app statemachine.StateMachine,
) (e *execution.Engine, lost execution.Range, err error) {
	c := setup.Engine(i.Config, i.Replica)
	c.SaveBytes = math.MaxInt
	c.Bodies = i.Bodies
	e, loaded, err := execution.Open(c, app, i.State)
	if err != nil {
		return nil, lost, err
	}
	if sealed, err := i.Sealed(); sealed || err != nil { // There is no log yet.
		return e, lost, err
	}
	y, err := consensus.NewRecovery(setup.Core(i.Config, i.Replica), noSignature, loaded.Restored())
	if err != nil {
		return nil, lost, err
	}
	if _, err := i.Replay(y.Take); err != nil {
		return nil, lost, err
	}
	if saved, now := y.Reach(); now < saved {
		lost = execution.Range{First: now + 1, Last: saved}
	}
	for _, x := range loggedBatches(y.Replica()) {
		x.Checkpoint = false
		e.Execute(&x)
	}
	return e, lost, nil
}
