package replica

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/trust"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/message"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/storage"
	"github.com/pbft-go/pbft/wire"
)

// Check verifies the data directory of a stopped replica and prints a summary of its contents. It does not modify the
// directory. If anything is damaged, the error says what.
func Check(dir string, out io.Writer) error {
	_, err := Examine(dir, out)
	return err
}

// An Examination holds the main figures of a data directory.
type Examination struct {
	Replica       int
	Cluster       crypto.ClusterID
	Epoch         uint64
	Voters        []int
	Saved         uint64 // Saved is the last batch in the saved state.
	Keys, Clients int    // Keys and Clients count the entries of the saved state.
	View          uint64
	Committed     uint64 // Committed is the last batch that is known to be committed.
}

// Examine is like Check, but also returns the main figures. They may be incomplete if there is an error.
func Examine(dir string, out io.Writer) (found Examination, err error) {
	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return found, err
	}
	defer func() { err = errors.Join(err, i.Close()) }()
	var details bytes.Buffer // printed after the line about the members, which needs the log to be read first
	start, err := checkContent(dir, i, &details, &found)
	var now *message.Epoch
	epoch, members := i.Config.Epoch, membersOf(i.Config, nil)
	if start != nil {
		now, epoch, members = &start.Epoch, start.Number(), nil
		for index, x := range now.Replicas {
			if x.Number > 0 {
				members = append(members, index)
			}
		}
	}
	fmt.Fprintf(out, "%s: replica %d of %d, cluster %s, incarnation %d\n",
		dir, i.Replica, len(members), i.Cluster, now.Incarnation(i.Replica).Number)
	fmt.Fprintf(out, "configuration: epoch %d, with the members %v\n", epoch, members)
	err = errors.Join(err, checkProofs(dir, out), checkEffects(i, out))
	_, _ = details.WriteTo(out)
	found.Replica, found.Cluster, found.Epoch, found.Voters = i.Replica, i.Cluster, epoch, members
	return found, err
}

// checkProofs verifies the checksum and the encoding of the file of proofs.
func checkProofs(dir string, out io.Writer) error {
	b, err := storage.ReadProofs(dir)
	var chain trust.Chain
	if err == nil && b != nil {
		chain, err = trust.ReadChain(new(crypto.NewReader(b)))
	}
	switch {
	case err != nil:
		return fmt.Errorf("proofs of earlier epochs: %w; the replica can still start, "+
			"and will fetch them from the others", err)
	case len(chain) == 0:
		fmt.Fprintln(out, "proofs: none")
	case chain.Complete():
		fmt.Fprintf(out, "proofs: %d, up to epoch %d\n", len(chain), chain.Latest().Number())
	default:
		fmt.Fprintf(out, "proofs: %d, up to epoch %d; some earlier ones are missing\n", len(chain), chain.Latest().Number())
	}
	return nil
}

// checkEffects verifies the effects that the last graceful stop saved.
func checkEffects(i *storage.Inspection, out io.Writer) error {
	list, err := i.ReadEffects()
	if err != nil {
		return fmt.Errorf("%w; start the replica with the program that last ran it, "+
			"which will execute the remaining batches again", err)
	}
	if len(list) > 0 {
		fmt.Fprintf(out, "effects: the state after batch %d was saved by an orderly stop\n", list[len(list)-1].N)
	}
	return nil
}

// checkContent verifies the state and the log. It returns the proof of the epoch in which the log ends, or nil if that
// is the epoch that the data began with.
func checkContent(
	dir string, i *storage.Inspection, out io.Writer, found *Examination,
) (start *message.EpochStart, err error) {
	c := engineConfig(i.Config, i.Replica)
	c.Bodies = i.Bodies
	sum, historyErr := execution.Inspect(c, i.State)
	if historyErr != nil && !errors.Is(historyErr, execution.ErrHistory) {
		return nil, stateError(dir, historyErr)
	}
	fmt.Fprintf(out, "state: after batch %d, %d keys in %d bytes, %d clients; its digests are correct\n",
		sum.N, sum.Keys, sum.KeyBytes, sum.Clients)
	found.Saved, found.Committed, found.Keys, found.Clients = sum.N, sum.N, sum.Keys, sum.Clients
	if len(sum.History) > 0 {
		fmt.Fprint(out, "history: batches ")
		for _, r := range sum.History {
			fmt.Fprintf(out, "%d to %d, ", r.First, r.Last)
		}
		fmt.Fprintf(out, "%d bytes\n", sum.HistoryBytes)
	}
	if sealed, err := i.Sealed(); sealed || err != nil {
		fmt.Fprintf(out, "log: none yet, epoch %d begins with this state\n", i.Config.Epoch)
		return nil, errors.Join(err, historyErr)
	}
	y, err := consensus.NewRecovery(coreConfig(i.Config, i.Replica), noSignature, consensus.Restored{N: sum.N})
	if err != nil {
		return nil, err
	}
	records := 0
	stats, err := i.Replay(func(r *consensus.Record) error {
		records++
		return y.Take(r)
	})
	if err != nil {
		return nil, err
	}
	clean := "it ends with a crash"
	if stats.Clean {
		clean = "it ends with an orderly stop"
	}
	if err := storage.CheckContinuity(dir, y); err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "log: %s, %d bytes, %d records in frames %d to %d; %s\n",
		countSegments(stats.Segments), stats.Bytes, records, stats.First, stats.Last, clean)
	start = y.Replica().EpochStart()
	p := y.Position()
	found.View, found.Committed = p.View, max(p.LastCommitted, sum.N)
	fmt.Fprintf(out, "position: view %d, asked for view %d, low watermark %d, committed up to %d, accepted up to %d\n",
		p.View, p.Asked, p.LowWatermark, p.LastCommitted, p.Highest)
	if p.Saved > sum.N {
		fmt.Fprintln(out, lostSave(p.Saved, sum.N))
	}
	switch {
	case p.Lost:
		fmt.Fprintln(out, "this replica has lost votes that it sent: it will vote again once it has rejoined")
	case !p.Joined:
		fmt.Fprintln(out, "this replica has never taken part")
	}
	if i.Lost != nil { // this error names the files
		historyErr = fmt.Errorf("%w: %w", i.Lost, execution.ErrHistory)
	}
	return start, historyErr
}

func countSegments(n int) string {
	if n == 1 {
		return "1 segment"
	}
	return fmt.Sprintf("%d segments", n)
}

// lostSave returns the warning that the disk has lost a saved state, although the log still holds all the batches.
func lostSave(saved, now uint64) string {
	return fmt.Sprintf("the disk has lost the state that was saved after batch %d, and has only the one after batch %d; "+
		"the log still has the batches in between, but the disk should be checked", saved, now)
}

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
	line, started := []byte(nil), false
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
func openHistory(i *storage.Inspection) (e *execution.Engine, lost execution.Range, err error) {
	c := engineConfig(i.Config, i.Replica)
	c.SaveBytes, c.Bodies = math.MaxInt, i.Bodies
	e, loaded, err := execution.Open(c, noApplication{}, i.State)
	if err != nil {
		return nil, lost, err
	}
	y, err := recovery(coreConfig(i.Config, i.Replica), noSignature, loaded)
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

// recovery returns a Recovery that starts from a state loaded from disk.
func recovery(c consensus.Config, sign consensus.SignFunc, from *execution.Loaded) (*consensus.Recovery, error) {
	return consensus.NewRecovery(c, sign, from.Restored())
}

// loggedBatches starts a restored core, and returns the committed batches in its log that follow the loaded state.
func loggedBatches(core *consensus.Replica) []consensus.Exec {
	var out consensus.Effects
	core.Step(&consensus.Input{Kind: consensus.InStart}, &out)
	return out.Execs
}

// noApplication is an application whose operations have no effect and empty results.
type noApplication struct{}

func (noApplication) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.Add(nil)
	}
}

// noSignature stands in for the signing function of a core that only reads data and sends nothing.
func noSignature(crypto.Tag, []byte) (none [crypto.SignatureSize]byte) { return none }
