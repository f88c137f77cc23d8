//go:build !quick

package cli

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestAReplicaCannotForgeALineOfAnError(t *testing.T) {
	err := errors.Join(
		fmt.Errorf("replica 2: %w", status.Error(codes.Internal, "no\nreplica")),
		fmt.Errorf("replica 3: %w\ntry again", status.Error(codes.Internal, "no\nreplica 0: lies\n\x1b[2J")),
	)
	want := `pbft: replica 2: rpc error: code = Internal desc = no\nreplica
pbft: replica 3: rpc error: code = Internal desc = no\nreplica 0: lies\n\x1b[2J
pbft: try again
`
	if got := (Names{Short: "pbft"}).Describe(err); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestANoteIsOneLine(t *testing.T) {
	var b bytes.Buffer
	Names{Short: "pbft"}.Notef(&b, "warning: %v", errors.New("a\nb"))
	if got, want := b.String(), "pbft: warning: a\\nb\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAPipeGetsTheExactResult(t *testing.T) {
	result := []byte("a\n\x1b\xff")
	if got := ForOutput(new(bytes.Buffer), result); !bytes.Equal(got, result) {
		t.Errorf("got %q, want %q", got, result)
	}
}
