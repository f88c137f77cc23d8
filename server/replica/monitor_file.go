package replica

import (
	"os"

	"github.com/pbft-go/pbft/config"
)

// staleFile returns why the configuration file would not do for a start without data, or "". Administrators renew only
// their own files, and the data hides the difference until the day on which it is lost.
func (r *Replica) staleFile() string {
	known := r.known.Cluster()
	why := known.Staleness(r.file, r.o.Index)
	if why == "" {
		return ""
	}

	// The operator may have renewed the file since the start.
	if info, err := os.Stat(r.file.File); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	if file, err := config.Load(r.file.File); err == nil {
		return known.Staleness(file, r.o.Index)
	}
	return why
}
