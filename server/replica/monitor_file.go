package replica

import (
	"os"

	"github.com/pbft-go/pbft/config"
)

// staleFile returns why the configuration file would not do for a start without data, or "". Administrators renew only
// their own files, and the data hides the difference until the day on which it is lost.
func (r *Replica) staleFile() string {
	why := r.known.Cluster().Staleness(r.file, r.o.Index)
	if why == "" || !r.hasFile() {
		return ""
	}

	// The operator may have renewed the file since the start.
	renewed, err := config.Load(r.file.File)
	if err != nil {
		return why
	}
	return r.known.Cluster().Staleness(renewed, r.o.Index)
}

// hasFile reports whether the configuration comes from a file that an operator can renew.
func (r *Replica) hasFile() bool {
	info, err := os.Stat(r.file.File)
	return err == nil && info.Mode().IsRegular()
}
