// Package pbftbackup takes and verifies backups of a cluster, as "pbft backup" does. "pbftd recover restore" makes
// a new cluster from one.
//
// A backup holds the application's state, the grants, and the record of which requests have been executed for each
// client. It comes from a single replica, which need not be trusted, because the signatures of a quorum prove the
// state. If that replica sends an invalid backup, the next one is asked. By default, a backup also holds the history,
// each batch of which f+1 voters attest.
//
// This is a package of its own because verifying a state takes code that most users of package pbftclient do not need.
package pbftbackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/backup"
)

// Options adjust how a backup is taken or verified. The zero value is ready to use.
type Options struct {
	// Stable takes the last stable checkpoint, which may lack the newest requests, instead of asking the cluster for a
	// new one. It is meant for a cluster that has too few replicas left to make progress. Verify ignores it.
	Stable bool

	// History leaves the history out if it is WithoutHistory. Verify ignores it.
	History HistoryMode

	// Since makes the backup an increment, which has the whole state, but only the history that an earlier backup and its
	// own bases lack. It must be a result of Save, Write or Verify. Verify ignores it.
	Since *Info

	// ConfigName is the name by which warnings refer to the configuration, usually the name of its file.
	ConfigName string
}

func (o Options) configName() string { return cmp.Or(o.ConfigName, "the configuration file") }

// Info describes a backup that has been verified.
type Info struct {
	Cluster crypto.ClusterID
	Epoch   uint64
	N       uint64    // N is the last batch in the state.
	Time    time.Time // Time is the agreed time of that batch, or zero if nothing had been ordered.
	Format  int       // Format is the version of the file format.
	Size    int64     // Size is the size of the backup in bytes.
	Signers []int     // Signers lists the replicas that signed the state.

	Keys    uint64 // Keys is the number of keys in the application's state.
	Clients uint64 // Clients is the number of client ids.

	History *History // History is nil if the backup has no history.
	history *backup.History

	// Admins and Settings are the administrators, limits and versions that a restored cluster gets.
	Admins   []string
	Settings []config.Value

	Summary string // Summary is a one-line, human-readable description of the backup.
	Details string // Details describes its contents and why it is trusted, in several lines.

	// Warnings says what the backup is known to lack, and whether the configuration is unsuitable for restoring it.
	Warnings []string

	// Failures holds the errors of any replicas that were tried earlier and did not send a valid backup.
	Failures []error
}

// count adds a piece of the state to i.Keys or i.Clients. It calls keys to get the number of keys in a piece of the
// application's state.
func (i *Info) count(kind message.Component, keys func() uint64) {
	switch kind {
	case message.Application:
		i.Keys += keys()
	case message.Clients:
		i.Clients++
	}
}

// describe completes i from a reader that has reached the end of its backup.
func (i *Info) describe(r *backup.Reader, o Options) {
	h := r.Header
	i.Cluster = h.Cluster
	i.Epoch = h.State.Epoch
	i.N = h.State.N
	i.Format = int(h.Format)
	i.Size = r.Size()
	i.Signers = r.Proof.Signers
	i.Admins = h.Admins()
	i.Settings = backup.Limits(h.Latest())
	if h.State.LastTimeUS > 0 {
		i.Time = time.UnixMicro(h.State.LastTimeUS).UTC()
	}

	i.History = describeHistory(r.History)
	i.history = r.History
	i.Warnings = append(i.Warnings, r.History.Warnings()...)

	i.Summary = r.Describe()
	i.Details = fmt.Sprintf("It is a backup of cluster %x, epoch %d, in format %d.\nIt holds %s.\nTrusted: %s.\n"+
		"A restored cluster gets these settings:\n%s",
		h.Cluster[:], i.Epoch, i.Format, r.DescribeContents(), r.DescribeTrust(o.configName()), h.DescribeSettings())
}

// Save writes a verified backup to a new file, which only its owner can read. The backup includes every request that
// was answered before the call, and the cluster keeps serving requests meanwhile. The file gets its name only once it
// is complete. If it exists already, the error matches [fs.ErrExist].
//
// cfg is the configuration from which c was created. If the client has a key, it needs [pbftclient.RightBackup], and
// [pbftclient.RightHistory] for the history. If the history cannot be copied, the file is still written, and the error
// matches [ErrIncompleteHistory]. Batches that the replicas have trimmed cause that error only for the application log.
func Save(ctx context.Context, c *pbftclient.Client, cfg *config.Config, name string, o Options) (*Info, error) {
	if _, err := os.Lstat(name); err == nil {
		return nil, fmt.Errorf("%s already exists: name another file (%w)", name, fs.ErrExist)
	}
	return take(ctx, c, cfg, o, func(ctx context.Context, j *job) error { return j.save(ctx, name) })
}

// Write is like [Save], but writes the backup to w. It verifies the backup in a temporary file first, so w may be slow.
// If there is no room for that file, it writes to w directly. After an error other than [ErrIncompleteHistory],
// the output may be incomplete.
func Write(ctx context.Context, c *pbftclient.Client, cfg *config.Config, w io.Writer, o Options) (*Info, error) {
	return take(ctx, c, cfg, o, func(ctx context.Context, j *job) error { return j.stream(ctx, w) })
}

func take(
	ctx context.Context, c *pbftclient.Client, cfg *config.Config, o Options, write func(context.Context, *job) error,
) (*Info, error) {
	if o.Since != nil && o.History == WithoutHistory {
		return nil, fmt.Errorf("%w: an increment cannot leave out the history", pbftclient.ErrInvalid)
	}
	ctx, v, done, err := private.Of(c).OpenView(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	j := &job{View: v, o: o, file: cfg, history: o.History != WithoutHistory}
	if err := j.resolve(ctx); err != nil {
		return nil, err
	}
	if err := write(ctx, j); err != nil {
		return nil, cmp.Or(context.Cause(ctx), err) // If ctx has ended, no replica is to blame.
	}
	if j.incomplete != nil {
		return j.info, fmt.Errorf("%w: %w", ErrIncompleteHistory, j.incomplete)
	}
	return j.info, nil
}

// Verify reads a backup to its end and verifies all of it, without contacting the cluster. cfg is a configuration of
// the cluster that was backed up, whose keys must prove the state. It may be older or somewhat newer than the backup.
// For an increment, also verify the earlier backups of its series, and pass them to [Info.CheckBases].
func Verify(in io.Reader, cfg *config.Config, o Options) (*Info, error) {
	r, err := backup.NewReader(in, cfg)
	if err != nil {
		return nil, err
	}
	info := &Info{Warnings: r.Warnings(o.configName())}
	for {
		piece, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		info.count(piece.Component, piece.Keys)
	}
	if err := r.ReadHistory(func(*archive.Record) error { return nil }); err != nil {
		return nil, fmt.Errorf("its state is intact, but its history cannot be verified: %w", err)
	}
	if r.History == nil && r.Header.Setting("state_machine") == "log" {
		info.Warnings = append(info.Warnings, "the backup has no history, so it holds none of the log's entries")
	}
	if r.History.CheckBases(nil) != nil {
		info.Warnings = append(info.Warnings, uncheckedBases)
	}
	info.describe(r, o)
	return info, nil
}
