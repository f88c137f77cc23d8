package keys

import (
	"bytes"
	"context"
	gocrypto "crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
)

// A Signer signs with a client's Ed25519 key. Unless it is an ed25519.PrivateKey, it may be slow, and may fail.
type Signer = gocrypto.Signer

// Sign returns the signature of a message. If ctx ends first, Sign returns, and leaves the signer to finish alone.
func Sign(ctx context.Context, key Signer, message []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var signature []byte
	message = bytes.Clone(message)
	done := make(chan error, 1)
	go func() {
		var err error
		signature, err = key.Sign(rand.Reader, message, gocrypto.Hash(0))
		// A replica would end the whole stream because of an invalid signature, and could not say what caused it.
		if err == nil && !ed25519.Verify(Public(key), message, signature) {
			err = errors.New("the signer did not return a plain Ed25519 signature for its public key")
		}
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, fmt.Errorf("cannot sign: %w", err)
		}
		return signature, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("the signer has not answered: %w", ctx.Err())
	}
}

// Present makes a TLS client prove that it holds key. Each handshake takes one signature.
func Present(c *tls.Config, key Signer, name string) error {
	own, err := ClientCertificate(key, name)
	if _, inMemory := key.(ed25519.PrivateKey); inMemory {
		c.Certificates = []tls.Certificate{own}
		return err
	}
	c.GetClientCertificate = func(handshake *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &tls.Certificate{Certificate: own.Certificate, PrivateKey: handshakeSigner{
			Signer:    key,
			handshake: handshake,
		}}, nil
	}
	return err
}

// A handshakeSigner stops waiting for its Signer when the handshake is abandoned.
type handshakeSigner struct {
	Signer
	handshake *tls.CertificateRequestInfo
}

func (s handshakeSigner) Sign(_ io.Reader, message []byte, _ gocrypto.SignerOpts) ([]byte, error) {
	return Sign(s.handshake.Context(), s.Signer, message)
}
