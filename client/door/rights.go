package door

import (
	"context"
	"errors"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
)

const (
	// keyInterval is the time between two checks of the proxy's key.
	keyInterval = 5 * time.Second
	// keyTimeout limits one such check.
	keyTimeout = 10 * time.Second
)

// CheckKey tests the proxy's key, which was granted to the given name, with a query that needs a grant but orders
// nothing. It also notes whether the key may write. A key that may not is no error, because a proxy for reads is
// legitimate. CheckKey must not be called concurrently.
func (m *Monitor) CheckKey(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()

	found, err := private.Of(m.client()).Survey(ctx, name)
	switch {
	case err == nil:
		m.noteRight(name, !found.ReadOnly)
	case errors.As(err, new(*pbftclient.RefusedError)):
		m.mayWrite.Store(new(false)) // The Keeper logs a refusal, which may be the planned change of the key.
	}
	return err
}

// noteRight records whether the key may write, and logs the first answer and every change.
func (m *Monitor) noteRight(name string, mayWrite bool) {
	switch before := m.mayWrite.Swap(&mayWrite); {
	case before != nil && *before == mayWrite:
	case mayWrite:
		m.log.Info("this proxy's key may write", "name", name)
	case before == nil:
		m.log.Info("this proxy's key may not write, so the cluster will refuse its callers' writes", "name", name)
	default:
		m.log.Warn("this proxy's key may no longer write, so the cluster refuses its callers' writes", "name", name)
	}
}
