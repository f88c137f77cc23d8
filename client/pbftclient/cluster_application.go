package pbftclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/wait"
)

// A cluster's application never changes. A client with a key learns its name when it confirms the members, and any
// other asks once, when it first needs to know. The configuration file would not do, because a client's file need not
// name the application.

// knownApplication returns the name of the cluster's application, if the client has learned it.
func (c *Client) knownApplication() (name string, known bool) {
	if app := c.app.Load(); app != nil {
		return *app, true
	}
	return "", false
}

// application returns the name of the cluster's application. It keeps asking until ctx ends.
func (c *Client) application(ctx context.Context) (string, error) {
	if name, known := c.knownApplication(); known {
		return name, nil
	}
	if err := c.awaitSettled(ctx); err != nil {
		return "", err
	}

	for backoff := (wait.Backoff{First: firstReadPause, Max: maxReadPause}); ; {
		if name, known := c.knownApplication(); known {
			return name, nil
		}

		view, err := c.confirmedView(ctx)
		if err != nil {
			return "", err
		}
		agreed, err := clusterview.AskAgreedOn(ctx, view, clusterview.GetStatus, (*pbftv1.GetStatusResponse).GetStateMachine)
		if err == nil {
			c.app.Store(new(agreed.GetStateMachine()))
		} else if ended := c.pause(ctx, backoff.Next()); ended != nil {
			return "", fmt.Errorf("%w: asking for the cluster's application: %w", ErrNotSent, errors.Join(ended, err))
		}
	}
}
