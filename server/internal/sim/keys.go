package sim

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"errors"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Signatures are symbolic: each is a hash of the signer's secret and the message. They are cheap to compute,
// and cannot be made without the secret. Liars are given only their own and each other's secrets.

// secret is the signing key of a replica or a client.
type secret [40]byte

// keys derives the secrets of replicas and clients from the seed, and signs and verifies with them.
type keys struct {
	cluster crypto.ClusterID
	seed    uint64

	signed bool                // signed means that each group names the key that signed it.
	own    map[string][32]byte // own maps a client's name to its public key.
	owner  map[[32]byte]string // owner maps a public key to its client's name.
}

// public returns the public key of a client. It is a real Ed25519 key, because the keys in grants are
// validated, but it is never used for signatures.
func (k *keys) public(client string) [32]byte {
	return cached(&k.own, client, func() [32]byte {
		s := k.client(client)
		key := [32]byte(crypto.NewSigner(ed25519.NewKeyFromSeed(s[8:40])).Public())
		k.owner[key] = client
		return key
	})
}

func (k *keys) replica(i int) (s secret) {
	binary.BigEndian.PutUint64(s[:], k.seed)
	binary.BigEndian.PutUint64(s[8:], uint64(i)+1)
	return s
}

func (k *keys) client(name string) (s secret) {
	d := k.cluster.Hash(crypto.TagOpen, []byte(name))
	binary.BigEndian.PutUint64(s[:], k.seed)
	copy(s[8:], d[:])
	return s
}

func (k *keys) sign(s secret, tag crypto.Tag, signed []byte) (sig [crypto.SignatureSize]byte) {
	d := k.cluster.Hash(tag, s[:], signed)
	copy(sig[:], d[:])
	copy(sig[len(d):], d[:])
	return sig
}

// check verifies a replica's signature. Its secret takes the place of a public key.
func (k *keys) check(key crypto.PublicKey, _ crypto.ClusterID, tag crypto.Tag, signed, sig []byte) error {
	if want := k.sign(secret(key), tag, signed); !bytes.Equal(want[:], sig) {
		return errors.New("signature does not verify")
	}
	return nil
}

// signer returns the signing function of a replica's core.
func (k *keys) signer(i int) consensus.SignFunc {
	return func(tag crypto.Tag, b []byte) [crypto.SignatureSize]byte { return k.sign(k.replica(i), tag, b) }
}

// signGroup encodes a group and signs it as its client.
func (k *keys) signGroup(g *request.Group) request.GroupView {
	return k.signGroupAs(g, k.signerOf(g.Client))
}

// signGroupAs encodes a group and signs it with signer's key, whichever client the group names.
func (k *keys) signGroupAs(g *request.Group, signer string) request.GroupView {
	sig := k.sign(k.client(signer), crypto.TagGroup, g.AppendSigned(nil))
	g.Signature = sig[:]
	if k.signed {
		key := k.public(signer)
		g.Signature = append(key[:], sig[:]...)
	}
	return viewOfGroup(g)
}

// viewOfGroup encodes a group, whether or not its signature is valid.
func viewOfGroup(g *request.Group) request.GroupView {
	return must(request.ParseGroup(g.Append(nil)))
}

func newRequest(number uint64, op []byte) request.Request {
	return request.Request{Number: number, Kind: request.KindOperation, Op: op, ClientTime: request.NoClientTime}
}

// groupSigned reports whether a group has a valid signature. If groups name their key, the signature must be
// by that key. Otherwise it must be by the client that the group names.
func (k *keys) groupSigned(g *request.GroupView) bool {
	signer := string(g.Client)
	signature := g.Signature
	if k.signed {
		var known bool
		signer, known = k.owner[[32]byte(signature[:32])]
		if !known {
			return false
		}
		signature = signature[32:]
	}
	sig := k.sign(k.client(signer), crypto.TagGroup, g.Signed())
	return string(sig[:]) == string(signature)
}
