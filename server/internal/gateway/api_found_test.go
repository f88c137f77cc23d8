package gateway

import (
	"crypto/ed25519"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
)

func TestWithoutAdministratorsOnlyItsOwnKeyOrdersAReplicaToFound(t *testing.T) {
	own, private, _ := ed25519.GenerateKey(nil)
	other, _, _ := ed25519.GenerateKey(nil)
	s := &Server{backend: bareMember{}}
	if err := s.tls.setKey(private, "localhost"); err != nil {
		t.Fatal(err)
	}

	for _, key := range []crypto.PublicKey{nil, other, own} {
		_, err := handlers{Server: s}.Found(withKey(t.Context(), key), nil)
		if denied := status.Code(err) == codes.PermissionDenied; denied == own.Equal(key) {
			t.Errorf("the order of the key %x to the replica with the key %x gives %v", key, own, err)
		}
	}
}
