package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// rehearseCluster does the work of restoreCluster in a temporary directory, and reports what dir would hold.
func (p *program) rehearseCluster(r *restoration, b *openBackup, dir string) (err error) {
	if _, err := (&clusterDir{path: dir}).leftovers(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	scratch, err := os.MkdirTemp("", "pbftd-dry-run-*")
	if err != nil {
		return fmt.Errorf("a dry run needs a temporary directory, which TMPDIR can name: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	next, err := r.newConfig(b, scratch)
	if err != nil {
		return err
	}
	// Describe the cluster before it gets its keys, since the real cluster will have different keys and a different id.
	cluster := clusterAsJSON(filepath.Join(dir, defaultConfig), next)
	cluster.ClusterID = ""
	done, err := r.createCluster(b, scratch, next)
	if err != nil {
		return err
	}
	fmt.Fprintf(p.stdout, "dry run: %s would hold a new cluster with new keys, and these replicas:\n\n",
		escape.ShellWord(dir))
	for _, m := range cluster.Members {
		fmt.Fprintf(p.stdout, "  %d  %s\n", m.Index, m.Address)
	}
	fmt.Fprintf(p.stdout, "\nIt would begin with %s.\n%s\nThese settings would come from the backup:\n\n%s",
		done.Backup, laterAnswersDropped, r.describeSettings(b))
	if next.Signed() {
		fmt.Fprintf(p.stdout, "\n%s would be the key of an additional administrator.\n", adminKey)
	}
	fmt.Fprintln(p.stdout)
	p.reportRollback(p.stdout, offline.OutcomeOf(done.Replicas[0]), filepath.Join(dir, defaultConfig))
	p.warnAll(done.Warnings)
	p.adviseRestoreForKeys(done, dir, true)
	return p.emitRestored(r, b, done, &cluster)
}
