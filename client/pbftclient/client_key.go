package pbftclient

import (
	"crypto/ed25519"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/identity"
	"github.com/pbft-go/pbft/internal/request"
)

// ReadKey reads a client's private key from a file, for use as [Options.Key]. It also returns the client's name
// if the file contains one, as the files written by "pbft key" do. It refuses a file that other users can read.
func ReadKey(file string) (key ed25519.PrivateKey, name string, err error) {
	return identity.ReadClient(file)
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
