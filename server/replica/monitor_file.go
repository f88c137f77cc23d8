package replica

import (
	"os"

	"github.com/pbft-go/pbft/config"
)

// staleFile returns why the configuration file would not do for a start without data, or "". Administrators renew only
// their own files, and the data hides the difference until the day on which it is lost.
func (r *Replica) staleFile() string {
	why := r.flawOf(r.file)
	if why == "" || !r.hasFile() {
		return ""
	}

	// The operator may have renewed the file since the start.
	renewed, err := config.Load(r.file.File)
	if err != nil {
		return why
	}
	if renewed.FoundUntil.IsZero() {
		renewed.FoundUntil = r.file.FoundUntil // The date may have come from a flag.
	}
	return r.flawOf(renewed)
}

// flawOf returns why a configuration would not do for a start without data, or "".
func (r *Replica) flawOf(file *config.Config) string {
	if why := r.known.Cluster().Staleness(file, r.o.Index); why != "" {
		return why
	}

	// Until the replica has taken part, the permission is needed.
	if r.disk != nil && r.disk.founding.over.Load() && foundsAtAnyDate(file) {
		return "it permits founding the cluster again at any date"
	}
	return ""
}

// hasFile reports whether the configuration comes from a file that an operator can renew.
func (r *Replica) hasFile() bool {
	info, err := os.Stat(r.file.File)
	return err == nil && info.Mode().IsRegular()
}
