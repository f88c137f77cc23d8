package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// A SpaceLister knows the spaces and their usage.
type SpaceLister interface {
	// Spaces answers ClusterService.ListSpaces.
	Spaces(ctx context.Context, firstPrefix string) (*pbftv1.ListSpacesResponse, error)
}
