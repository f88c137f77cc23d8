package pbft

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/server/backup"
)

// partTimeout is how long a replica may take to send the next part of a backup. A replica waits just as long for the
// reader to accept a part.
const partTimeout = 20 * time.Second

// partBytes is the size of the parts that a correct replica sends. The timeout restarts only once this many bytes have
// arrived, because otherwise a faulty replica could stall a backup by sending it a byte at a time.
const partBytes = 256 << 10

func (p *program) backupCommand() *cobra.Command {
	var stable bool
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Write the state of the running cluster into a file, or verify such a file",
		Long: `backup writes the application's keys and values, and which requests of each client
were executed, as they are after everything that was answered so far. Requests go
on meanwhile. "` + p.names.Other + ` restore" makes a new cluster of FILE.

One replica is asked, and not believed: the signatures of a quorum prove the state,
by the keys in the configuration. If it is wrong, another replica is asked.

An existing file is not overwritten. FILE may also be a pipe, or - for standard
output. The backup is then verified in a temporary file first, so the reader may
take its time. The output is incomplete if the exit code is not 0.`,
		Args: cli.Args(1, 1, "one file"),
		RunE: p.withCluster(func(ctx context.Context, c *cluster, args []string) error {
			if c.cfg == nil {
				return cli.Misused(errors.New("a backup is verified by the keys in the configuration: name that file by -c"))
			}
			return p.backup(ctx, &backupJob{c: c, stable: stable, file: p.options.config}, args[0])
		}),
	}
	cmd.Flags().BoolVar(&stable, "stable", false,
		"take the last stable checkpoint, which may lack the newest requests: for a cluster with too few replicas left")
	cmd.AddCommand(p.backupVerifyCommand())
	return cmd
}

// A backupJob takes one backup.
type backupJob struct {
	c      *cluster
	stable bool
	file   string // file is the name of the configuration file.
	at     sources

	oversized agree.Set // oversized holds the sources that have sent more than the limits allow.

	what     string   // what describes the backup, once it is complete.
	problems []error  // problems holds the errors of the replicas that were tried and failed.
	warnings []string // warnings holds what the user must know about the backup.
}

func (p *program) backup(ctx context.Context, j *backupJob, name string) error {
	streamed, err := p.writeBackup(ctx, j, name)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err) // After a signal, report the signal rather than blame a replica.
	}
	for _, err := range j.problems { // The operator needs to know about a replica that lies.
		p.names.Notef(p.stderr, "%v", err)
	}
	if streamed {
		fmt.Fprintln(p.stderr, j.what)
	} else {
		fmt.Fprintf(p.stdout, "%s: %s\n", name, j.what)
	}
	p.warnOfBackup(j.warnings)
	return nil
}

func (p *program) warnOfBackup(warnings []string) {
	for _, w := range warnings {
		p.names.Notef(p.stderr, "warning: %s", w)
	}
}

// fetch writes a verified backup. If the output is at fault, the error is an outputError.
func (j *backupJob) fetch(ctx context.Context, out output) error {
	for {
		epoch := j.c.known.Epoch()
		err := j.fetchFromMembers(ctx, out)
		if err == nil || errors.As(err, &outputError{}) || !j.c.canChange() {
			return err
		}
		// The members or their keys may have changed meanwhile.
		if j.c.resolve(ctx, askTimeout) != nil || j.c.known.Epoch() == epoch {
			return err
		}
	}
}

// fetchFromMembers writes the backup from the first replica that sends a valid one.
func (j *backupJob) fetchFromMembers(ctx context.Context, out output) (err error) {
	find := j.c.currentStates
	if j.stable {
		find = j.c.stableStates
	}
	if j.at, err = find(ctx); err != nil {
		return err
	}
	j.problems, j.oversized = nil, 0
	if err = j.fetchFromSources(ctx, out, true); err == nil || errors.As(err, &outputError{}) {
		return err
	}
	// A valid state can exceed the limits if they were lowered after it had grown. If f+1 voters or all of the sources
	// exceeded them, try again without limits.
	if j.c.voters().Vouch(j.oversized) || j.oversized.Len() == len(j.at.replicas) {
		j.problems = nil
		return j.fetchFromSources(ctx, out, false)
	}
	return err
}

// fetchFromSources tries the sources in turn. If bounded is set, it gives up on a source that sends more than the
// cluster's limits allow.
func (j *backupJob) fetchFromSources(ctx context.Context, out output, bounded bool) error {
	for _, from := range j.at.replicas {
		w := &meter{w: out}
		err := j.read(ctx, from, w, bounded)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case w.failed != nil:
			return outputError{w.failed}
		case w.longest > partTimeout/2:
			return outputError{
				fmt.Errorf("the output took no data for %v, and a replica keeps its state for a reader only so long: "+
					"write to a file first", w.longest.Round(time.Second)),
			}
		}
		j.problems = append(j.problems, fmt.Errorf("backup of replica %d at %s: %w", from.index, j.c.addrs[from.index], err))
		if w.bytes > 0 {
			if err := out.restart(); err != nil {
				return outputError{errors.Join(append(j.problems, err)...)}
			}
		}
	}
	return errors.Join(j.problems...)
}

// read copies one replica's backup to the output, and stops with an error as soon as it fails verification.
func (j *backupJob) read(ctx context.Context, from source, to io.Writer, bounded bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	in, err := j.c.openBackup(ctx, cancel, from)
	if err != nil {
		return err
	}
	r, err := backup.NewReaderFunc(in, j.verify)
	if err != nil {
		return err
	}
	h := r.Header
	if h.State.N < from.n {
		return fmt.Errorf("it is of the state at %d, there is one at %d", h.State.N, from.n)
	}
	h.Reached = j.at.reached
	j.warnings = append(j.checkFile(h), h.Warnings()...)
	if h.Reached > h.State.N && !j.c.voters().Vouch(j.at.claimants) {
		j.warnings = append(j.warnings,
			fmt.Sprintf("batch %d is only the claim of the replicas %v, which are too few to prove it",
				h.Reached, slices.Collect(j.at.claimants.All())))
	}
	out, room := bufio.NewWriterSize(to, 1<<18), roomOf(h)
	for record := backup.AppendHeader(nil, h); ; record = r.Raw() {
		if _, err := out.Write(record); err != nil {
			return err
		}
		piece, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if bounded && !room.take(piece.Component, len(piece.Data)) {
			j.oversized = j.oversized.With(from.index)
			return errors.New("it sends more than max_state_bytes and max_clients allow")
		}
	}
	_, _ = out.Write(r.Raw()) // Flush returns any error.
	j.what = r.Describe()
	return out.Flush()
}

// verify checks a header against the cluster's current keys, since those in the configuration file may have been
// retired.
func (j *backupJob) verify(h *backup.Header) (*backup.Proof, error) {
	if m := j.c.known.Chain().Latest(); m != nil && m.State == h.State && h.Cluster == j.c.cfg.ClusterID {
		// The current epoch began with this state, so the state is already proven, although it was signed with the previous
		// epoch's keys.
		previous, err := config.ParseShared(h.Cluster, config.EncodeValues(h.Agreed))
		if err != nil {
			return nil, err
		}
		return h.Verify(previous)
	}
	return h.Verify(j.c.cfg)
}

// checkFile returns warnings if the user's configuration file would not be enough to restore the backup. If the
// header's chain of proofs is insufficient, checkFile first completes it with the proofs that this command has.
func (j *backupJob) checkFile(h *backup.Header) []string {
	proof, err := h.Verify(j.c.file)
	if own := j.c.known.Chain().Until(h.State.Epoch); err != nil && h.Format >= 2 && len(own) > 0 {
		// The replica lacks the early proofs or is withholding them, but this command has already verified them itself.
		h.Chain = slices.Concat(own, h.Chain.After(own.Latest().Number()))
		proof, err = h.Verify(j.c.file)
	}
	if err != nil {
		return []string{
			fmt.Sprintf("%s cannot restore this backup, because too many of its keys have changed. "+
				"Save the file that \"pbft member list --file\" prints now, and keep it with the backup", j.file),
		}
	}
	return proof.Warnings(j.file)
}

// openBackup asks a replica for its backup. It calls cancel if the replica stops sending.
func (c *cluster) openBackup(ctx context.Context, cancel context.CancelCauseFunc, from source) (io.Reader, error) {
	// received counts the bytes, and waited the time spent waiting, since the last full part.
	var received atomic.Int64
	var waited time.Duration
	late := time.AfterFunc(partTimeout, func() {
		if n := received.Load(); n > 0 {
			cancel(fmt.Errorf("only %d bytes came in %v", n, partTimeout))
		}
		cancel(fmt.Errorf("nothing came for %v", partTimeout)) // This has no effect if a cause was set above.
	})
	defer late.Stop()
	stream, err := pbftv1.NewBackupServiceClient(c.conns[from.index]).ReadBackup(ctx, &pbftv1.ReadBackupRequest{
		N: from.n, Format: backup.LatestFormat(),
	})
	if err != nil {
		return nil, errors.New(short(err))
	}
	return &parts{next: func() ([]byte, error) {
		if received.Load() >= partBytes {
			received.Store(0)
			waited = 0
		}
		began := time.Now()
		late.Reset(partTimeout - waited)
		defer func() { // Time spent writing the output does not count against the replica.
			late.Stop()
			waited += time.Since(began)
		}()
		for {
			part, err := stream.Recv()
			received.Add(int64(len(part.GetData())))
			switch {
			case err == nil && len(part.GetData()) == 0: // An empty part does not count as progress.
			case err == nil || errors.Is(err, io.EOF):
				return part.GetData(), err
			case ctx.Err() != nil:
				return nil, context.Cause(ctx)
			default:
				return nil, errors.New(short(err))
			}
		}
	}}, nil
}

// parts is an io.Reader over the successive parts of a stream.
type parts struct {
	next func() ([]byte, error)
	rest []byte
}

func (p *parts) Read(b []byte) (int, error) {
	for len(p.rest) == 0 {
		var err error
		if p.rest, err = p.next(); err != nil {
			return 0, err
		}
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
