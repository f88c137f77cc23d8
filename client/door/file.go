package door

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// fileInterval is the time between two checks of the proxy's configuration file.
const fileInterval = 2 * time.Second

// watchFile logs and exports whether the configuration file is out of date, until ctx ends. It judges the file on the
// disk, because that is what a restart would use.
func (m *Monitor) watchFile(ctx context.Context) {
	suspect := false
	wait.Every(ctx, fileInterval, func() {
		known, err := private.Of(m.client()).CheckFile()
		switch {
		case !known:
		case err == nil && m.fileOutdated.Swap(false):
			m.log.Info("the configuration file is current again")
		case err != nil && suspect && !m.fileOutdated.Swap(true):
			m.log.Warn(membership.StaleFileWarning, "reason", err)
		}

		// One check proves nothing, because a new file may arrive just before the news of the change.
		suspect = known && err != nil
	})
}
