package pbftclient

import (
	"bytes"
	"context"
	gocrypto "crypto"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// ReadKey reads a client's private key from a file, for use as [Options.Key]. It also returns the client's name
// if the file contains one, as the files written by "pbft key" do. It refuses a file that other users can read.
func ReadKey(file string) (key ed25519.PrivateKey, name string, err error) {
	return keys.ReadClient(file)
}

// ReadSigner is like [ReadKey], but returns a value for [Options.Signer], and also accepts a file with a public key or
// with an encrypted key in OpenSSH's format. It then signs through the ssh-agent at SSH_AUTH_SOCK. If the agent does
// not hold an encrypted key, ReadSigner calls passphrase, which may be nil.
func ReadSigner(file string, passphrase func(file string) ([]byte, error)) (s gocrypto.Signer, name string, err error) {
	return keys.ReadSigner(file, passphrase)
}

// checkSigner validates the client's key. Afterwards, Signer is set for any key, and Key only for one in memory.
func (o *Options) checkSigner() error {
	switch {
	case o.Key != nil && o.Signer != nil:
		return errors.New("pbftclient: set either Options.Key or Options.Signer, not both")
	case o.Key != nil:
		o.Signer = o.Key
	case o.Signer == nil:
		return nil
	}

	var inMemory bool
	o.Key, inMemory = o.Signer.(ed25519.PrivateKey)
	if inMemory && len(o.Key) != ed25519.PrivateKeySize {
		return fmt.Errorf("pbftclient: a private key must have %d bytes, got %d", ed25519.PrivateKeySize, len(o.Key))
	}
	if public, _ := o.Signer.Public().(ed25519.PublicKey); len(public) != ed25519.PublicKeySize {
		return fmt.Errorf("pbftclient: Options.Signer must have an Ed25519 key, got %T", o.Signer.Public())
	}

	if o.external() && o.Streams == AutoStreams {
		o.Streams = AllStreams // Every reconnection would cost a signature.
	}
	return nil
}

// external reports whether the client's key is outside this process, so that signing may block or fail.
func (o *Options) external() bool { return o.Key == nil && o.Signer != nil }

// ownKey returns the client's public key. The client must have a key.
func (o *Options) ownKey() request.Key { return request.Key(o.Signer.Public().(ed25519.PublicKey)) }

// secret returns bytes that depend only on the client's key, and that no other party can predict. For an external key,
// they are a signature that is never sent, since Ed25519 is deterministic.
func (o *Options) secret(ctx context.Context) ([]byte, error) {
	if o.external() {
		return keys.Sign(ctx, o.Signer, []byte("pbft1/secret\x00"))
	}
	return o.Key.Seed(), nil
}

// detach copies the frame's operations, because their callers may modify them once the client's mutex is released.
func (f *frame) detach() {
	all := make([]byte, 0, f.size)
	for _, g := range f.out.Groups {
		for i := range g.Requests {
			at := len(all)
			all = append(all, g.Requests[i].Op...)
			g.Requests[i].Op = all[at:len(all):len(all)]
		}
	}
}

// sign signs every group.
func (f *frame) sign(key ed25519.PrivateKey) {
	signer := crypto.NewSigner(key)
	for i, s := range f.owners {
		g := request.Group{Client: s.id, Session: s.session, Requests: f.out.Groups[i].Requests}
		f.signed = g.AppendSigned(f.signed[:0])
		sig := request.SignGroup(signer, f.cluster, f.signed)
		f.out.Groups[i].Signature = sig[:]
	}
}

type signedGroup struct{ message, signature []byte }

// signExternally signs every group with Options.Signer, and drops the groups that it fails to sign. It remembers the
// last signature, so that retransmitting a lone request to all replicas needs no further ones.
func (c *Client) signExternally(f *frame) {
	// The frame's list is filtered in place, but the dropped groups are still needed for ending their calls.
	groups := slices.Clone(f.out.Groups)
	errs := make([]error, len(f.owners))
	f.out.Groups = f.out.Groups[:0]
	for i, s := range f.owners {
		g := request.Group{Client: s.id, Session: s.session, Requests: groups[i].Requests}
		message := crypto.SignedBytes(f.cluster, crypto.TagGroup, g.AppendSigned(nil))
		signed := c.lastSigned.Load()
		if signed == nil || !bytes.Equal(signed.message, message) {
			signed = &signedGroup{message: message}
			if signed.signature, errs[i] = keys.Sign(c.ctx, c.o.Signer, message); errs[i] != nil {
				continue
			}
			c.lastSigned.Store(signed)
		}

		groups[i].Signature = slices.Concat(keys.Public(c.o.Signer), signed.signature)
		f.out.Groups = append(f.out.Groups, groups[i])
	}

	// The mutex was not held during signing, so each request must be looked up again.
	var ended []*Call
	c.mu.Lock()
	for i, s := range f.owners {
		for _, sent := range groups[i].Requests {
			switch r := s.out.at(sent.Number); {
			case r == nil || r.unsignedIn != f: // If there is another copy, the call may still succeed.
			case errs[i] != nil:
				r.sent = false
				ended = append(ended, s.end(r, Result{}, fmt.Errorf("%w: %w", ErrNotSent, errs[i])))
			default: // The signer's delay must not be held against the primary.
				r.unsignedIn = nil
				r.begun = c.now()
				r.sentAt = c.now()
			}
		}
	}

	c.mu.Unlock()
	finished(ended)
}
