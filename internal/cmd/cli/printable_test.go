//go:build !quick

package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/escape"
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

func TestEscapedJSONKeepsItsValue(t *testing.T) {
	const text = "grün\x1b\x7f\u009b\u202e\U000e0041"
	var b bytes.Buffer
	if err := json.NewEncoder(EscapingJSON(&b)).Encode(text); err != nil {
		t.Fatal(err)
	}
	var back string
	err := json.Unmarshal(b.Bytes(), &back)
	if line := strings.TrimSuffix(b.String(), "\n"); err != nil || back != text || escape.Printable(line) != line {
		t.Errorf("%q decodes to %q with error %v, want printable JSON that decodes to the original", &b, back, err)
	}
}
