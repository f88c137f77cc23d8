//go:build !quick

package integration_test

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

var errUnplugged = errors.New("the token is unplugged")

// A fakeToken is a signer that can be slow, fail, or sign the wrong bytes.
type fakeToken struct {
	crypto.Signer
	seconds, calls     atomic.Int64
	unplugged, garbles atomic.Bool
}

func (k *fakeToken) Sign(r io.Reader, message []byte, o crypto.SignerOpts) ([]byte, error) {
	k.calls.Add(1)
	time.Sleep(time.Duration(k.seconds.Load()) * time.Second)
	if k.unplugged.Load() {
		return nil, errUnplugged
	}
	if k.garbles.Load() {
		message = nil
	}
	return k.Signer.Sign(r, message, o)
}

func TestASignerMayBeSlowOrFail(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		cluster := replicatest.StartSigned(t, 4, "")
		token := &fakeToken{Signer: cluster.Admin}
		token.unplugged.Store(true)
		o := pbftclient.FromConfig(cluster.Config)
		o.Signer, o.ClientID = token, "admin"
		c, err := pbftclient.New(o)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		submit := func(when string, seconds time.Duration, want ...error) error {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
			defer cancel()
			_, err := c.Submit(ctx, []byte(when))
			for _, w := range want {
				if !errors.Is(err, w) {
					t.Fatalf("%s: got the error %v, want %v", when, err, w)
				}
			}
			return err
		}
		if err := submit("no handshake", 1, pbftclient.ErrNotSent); !strings.Contains(err.Error(), "unplugged") {
			t.Errorf("the error hides the signer's: %v", err)
		}
		token.seconds.Store(3)
		token.unplugged.Store(false)
		_ = submit("slow handshakes", 60, nil)

		token.seconds.Store(8)
		token.unplugged.Store(true)
		_ = submit("slow failure", 60, pbftclient.ErrNotSent, errUnplugged)
		token.unplugged.Store(false)
		token.calls.Store(0)
		_ = submit("slow request", 60, nil)
		token.seconds.Store(0)
		token.garbles.Store(true)
		_ = submit("wrong signature", 60, pbftclient.ErrNotSent)
		token.garbles.Store(false)
		if signed, executed := token.calls.Load(), len(cluster.Dump(0)); signed != 2 || executed != 2 {
			t.Errorf("got %d signatures and %d executed requests, want 2 of each", signed, executed)
		}

		token.seconds.Store(100)
		began := time.Now()
		_ = submit("no answer", 1, context.DeadlineExceeded)
		other, err := pbftclient.New(o) // This one hangs in its handshakes.
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		other.Close()
		c.Close()
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the clients waited %v for the signer", took)
		}
		cluster.Stop()
		time.Sleep(100 * time.Second) // The fake clock needs the signer's goroutines to end.
	})
}

func TestAKeyOfTheWrongLengthIsRefused(t *testing.T) {
	for _, o := range []pbftclient.Options{{Key: make([]byte, ed25519.SeedSize)}, {Signer: ed25519.PrivateKey(nil)}} {
		if _, err := pbftclient.New(o); err == nil || !strings.Contains(err.Error(), "must have 64 bytes") {
			t.Errorf("got the error %v, want one about the length of the key", err)
		}
	}
}
