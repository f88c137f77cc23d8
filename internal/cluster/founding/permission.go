package founding

import (
	"time"

	"github.com/pbft-go/pbft/config"
)

// permittedDays is how long a new cluster may wait for its first start. It leaves several organisations time to
// compare their fingerprints.
const permittedDays = 7

// LastDay returns the last day on which a cluster whose files are written now may be founded.
func LastDay() time.Time { return time.Now().UTC().AddDate(0, 0, permittedDays) }

// Permit returns the text of a new configuration file, with a permission to found the cluster that lapses after the
// given day. If that is zero, the permission does not lapse.
func Permit(file []byte, lastDay time.Time) []byte {
	if lastDay.IsZero() {
		return file
	}

	const reason = "# After that day, a replica without data only joins the running cluster. Keep these lines.\n"
	return append([]byte(config.FoundingMark(lastDay)+"\n"+reason), file...)
}
