package offline

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
)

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

// Examine verifies the data directory of a stopped replica, prints a summary of its contents, and returns the main
// figures. It does not modify the directory. If anything is damaged or has been altered, the error says what, and the
// figures may be incomplete. The error wraps execution.ErrHistory if old batches are affected.
func Examine(dir string, out io.Writer) (Examination, error) {
	found, err := examine(dir, out, true)
	return found.Examination, err
}

// ExamineLog is like Examine, but prints nothing, and also returns the end of the log. That is nil if there is no
// readable log.
func ExamineLog(dir string) (Examination, *Tail, error) {
	found, err := examine(dir, io.Discard, false)
	return found.Examination, found.log, err
}

type findings struct {
	Examination
	log *Tail
}

// examine verifies a directory. Only if signatures is set does that include the signatures in it, which takes a while.
func examine(dir string, out io.Writer, signatures bool) (found findings, err error) {
	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return found, err
	}
	defer func() { err = errors.Join(err, i.Close()) }()

	var details bytes.Buffer // printed after the line about the members, which needs the log to be read first
	start, err := checkContent(dir, i, &details, signatures, &found)

	var now *message.Epoch
	epoch := i.Config.Epoch
	members := setup.Members(i.Config, nil)
	if start != nil {
		now = &start.Epoch
		epoch = start.Number()
		members = nil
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

	found.Replica = i.Replica
	found.Cluster = i.Cluster
	found.Epoch = epoch
	found.Voters = members
	return found, err
}

// checkProofs verifies the checksum and the encoding of the file of proofs.
func checkProofs(dir string, out io.Writer) error {
	b, err := storage.ReadProofs(dir)
	var chain epochproof.Chain
	if err == nil && b != nil {
		chain, err = epochproof.ReadChain(new(crypto.NewReader(b)))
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
		return fmt.Errorf("%w; start the replica with the server that last ran it, "+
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
	dir string, i *storage.Inspection, out io.Writer, signatures bool, found *findings,
) (start *message.EpochStart, err error) {
	c := setup.Engine(i.Config, i.Replica)
	c.Bodies = i.Bodies
	sum, historyErr := execution.Inspect(c, i.State)
	if historyErr != nil && !errors.Is(historyErr, execution.ErrHistory) {
		return nil, setup.StateError(dir, historyErr)
	}

	fmt.Fprintf(out, "state: after batch %d, %d keys in %d bytes, %d clients; its digests are correct "+
		"(this is the last save; any later batches are in the log)\n", sum.N, sum.Keys, sum.KeyBytes, sum.Clients)
	found.Saved = sum.N
	found.Committed = sum.N
	found.Keys = sum.Keys
	found.Clients = sum.Clients
	if len(sum.History) > 0 {
		fmt.Fprint(out, "history: batches ")
		for _, r := range sum.History {
			fmt.Fprintf(out, "%d to %d, ", r.First, r.Last)
		}
		fmt.Fprintf(out, "%d bytes\n", sum.HistoryBytes)
	}
	if sum.Unproved > 0 {
		fmt.Fprintf(out, "unproved: the state's history tree does not confirm %d of these %d batches\n",
			sum.Unproved, sum.HistoryBatches)
	}

	if sealed, err := i.Sealed(); sealed || err != nil {
		fmt.Fprintf(out, "log: none yet, epoch %d begins with this state\n", i.Config.Epoch)
		return nil, errors.Join(err, historyErr)
	}

	records := 0
	proof := certified{state: sum.State}
	y, err := readWholeLog(dir, i, consensus.Restored{N: sum.N}, func(r *consensus.Record) {
		records++
		proof.observe(r)
	})
	if err != nil {
		return nil, err
	}
	describeLog(y, records, out)

	found.log = y.ownTail(dir)

	core := y.Replica()
	start = core.EpochStart()
	p := y.Position()
	found.View = p.View
	found.Committed = max(p.LastCommitted, sum.N, lastAnswered(i))
	found.log.Committed = max(found.log.Committed, found.Committed)
	fmt.Fprintf(out, "position: view %d, asked for view %d, low watermark %d, committed up to %d, accepted up to %d\n",
		p.View, p.Asked, p.LowWatermark, p.LastCommitted, p.Highest)
	if p.Saved > sum.N {
		fmt.Fprintln(out, setup.LostSave(p.Saved, sum.N))
	}

	switch {
	case y.damage != nil:
		return start, y.damage
	case p.Lost:
		fmt.Fprintln(out, "this replica has lost votes that it sent: it will vote again once it has rejoined")
	case !p.Joined && i.Config.NumReplicas() > 1:
		fmt.Fprintln(out, "this replica has never taken part, or has lost its data since")
	}

	if signatures {
		if err := errors.Join(proof.check(i, start, out), checkLoggedBatches(i, core)); err != nil {
			return start, err
		}
	}
	if i.Lost != nil { // this error names the files
		historyErr = fmt.Errorf("%w: %w", i.Lost, execution.ErrHistory)
	}
	return start, historyErr
}

// describeLog prints the line about a log with the given number of records.
func describeLog(log *readLog, records int, out io.Writer) {
	if log.damage != nil {
		fmt.Fprintln(out, "log: damaged, so the position is that of its readable part")
		return
	}

	stats := log.stats
	clean := "it ends with a crash"
	if stats.Clean {
		clean = "it ends with an orderly stop"
	}
	fmt.Fprintf(out, "log: %s, %d bytes, %d records in frames %d to %d; %s\n",
		countSegments(stats.Segments), stats.Bytes, records, stats.First, stats.Last, clean)
}

// lastAnswered returns the last batch in the answer log. After a crash, the log may not record it as committed.
func lastAnswered(i *storage.Inspection) (last uint64) {
	answers, _ := i.ReadAnswers() // A replica can do without them.
	for n := range answers {
		last = max(last, n)
	}
	return last
}

func countSegments(n int) string {
	if n == 1 {
		return "1 segment"
	}
	return fmt.Sprintf("%d segments", n)
}
