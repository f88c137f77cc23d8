package standalone

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/command"
)

// checkEtcdData looks for NAME.etcd, in which etcd keeps its data if it runs without --data-dir. Whoever has only
// replaced the command expects to find that data, so an empty store is created beside it only in a chosen directory.
func checkEtcdData(cmd *cobra.Command, names cli.Names, local *command.Local) error {
	found, _ := filepath.Glob(filepath.Join("*.etcd", "member", "snap")) // Only a malformed pattern is an error.
	if len(found) == 0 {
		return nil
	}
	theirs := filepath.Dir(filepath.Dir(found[0]))

	_, err := os.Stat(local.File())
	exists := err == nil
	chosen := cmd.Flags().NArg() > 0 || cmd.Flags().Changed("data-dir") || os.Getenv("ETCD_DATA_DIR") != ""

	switch {
	case !chosen && !exists:
		return cli.BadConfig(fmt.Errorf("%s holds the data of etcd itself, which a new store would lack; import a "+
			"snapshot of it, as docs/etcd.md#move-from-etcd describes, or start an empty store with \"%s etcd %s\"",
			theirs, names.Self, local.Dir))
	case !chosen || !exists:
		names.Notef(cmd.ErrOrStderr(), "warning: serving the store in %s, and not etcd's own data in %s; "+
			"docs/etcd.md#move-from-etcd describes how to import that", local.Dir, theirs)
	}
	return nil
}
