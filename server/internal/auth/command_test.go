package auth

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestASuggestedGrantIsSafeToPaste(t *testing.T) {
	for name, want := range map[string]string{"a": "a", "x;touch y": "'x;touch y'", "x\ny": "NAME", "--ids=9": "NAME"} {
		_, err := New(crypto.ClusterID{}, nil, 1).Speaks(make([]byte, 32), name)
		if !strings.Contains(err.Error(), "pbft grant "+want+" MCow") {
			t.Errorf("the name %q gets %q, want a command with %s", name, err, want)
		}
	}
}
