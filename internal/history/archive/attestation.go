package archive

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

const (
	// MaxAttested is the largest number of records that one attestation lists.
	MaxAttested = 4096
	// MaxAttestation is an upper bound on the size of an encoded attestation, in bytes.
	MaxAttestation = 1 << 20

	tagAttestation crypto.Tag = "pbft1/attestation\x00"
)

// An Attestation is a replica's signed list of the records that it holds in a range of batches. Each replica lists its
// own part digests, because correct replicas may hold different batches, and different parts of the same batch.
type Attestation struct {
	Replica int
	Range
	Held      []Attested // Held is sorted by batch.
	Signature []byte
}

// Attested describes one record.
type Attested struct {
	N     uint64
	Marks Marks
}

// Covers reports whether the attestation, which may be nil, says whether its replica holds batch n.
func (a *Attestation) Covers(n uint64) bool { return a != nil && a.First <= n && n <= a.Last }

// Next returns the first batch from n on that the replica may hold. The attestation may be nil.
func (a *Attestation) Next(n uint64) Attested {
	if !a.Covers(n) {
		return Attested{N: n}
	}
	i, _ := slices.BinarySearchFunc(a.Held, n, func(x Attested, n uint64) int { return cmp.Compare(x.N, n) })
	if i == len(a.Held) {
		return Attested{N: a.Last + 1}
	}
	return a.Held[i]
}

// At returns the part digests of batch n, which are zero if the attestation is nil or does not list the batch.
func (a *Attestation) At(n uint64) Marks {
	if x := a.Next(n); x.N == n {
		return x.Marks
	}
	return Marks{}
}

// Sign signs the attestation for use in a backup of the state with the given digest. It is valid in no other backup,
// because a seal can give new contents to a batch number.
func (a *Attestation) Sign(s crypto.Signer, c crypto.ClusterID, state crypto.Digest) {
	signature := s.Sign(c, tagAttestation, a.signed(c, state))
	a.Signature = signature[:]
}

func (a *Attestation) signed(c crypto.ClusterID, state crypto.Digest) []byte {
	d := c.Hash(tagAttestation, state[:], a.appendList(nil, nil))
	return d[:]
}

// Append appends the attestation's encoding. It omits the part digests that are also in previous, which may be nil.
func (a *Attestation) Append(b []byte, previous *Attestation) []byte {
	return crypto.AppendBytes(a.appendList(b, previous), a.Signature)
}

func (a *Attestation) appendList(b []byte, previous *Attestation) []byte {
	b = crypto.AppendU64(crypto.AppendU64(crypto.AppendU16(b, uint16(a.Replica)), a.First), a.Last)
	b = crypto.AppendU32(b, uint32(len(a.Held)))

	for _, x := range a.Held {
		b = append(crypto.AppendU64(b, x.N), 0)
		flags := len(b) - 1
		known := previous.At(x.N)
		for p, digest := range x.Marks {
			if digest != known[p] {
				b[flags] |= 1 << p
				b = append(b, digest[:]...)
			}
		}
	}
	return b
}

// A Panel compares the attestations that the voters of one epoch have made for one backup.
type Panel struct {
	Cluster crypto.ClusterID
	State   crypto.Digest
	Voters  quorum.Voters
	Keys    []crypto.PublicKey

	Latest []*Attestation // Latest holds each replica's current attestation, or nil. It is as long as Keys.
}

// Parse decodes an attestation, and checks that a voter has signed it. It does not use p.Latest.
func (p *Panel) Parse(data []byte, previous *Attestation) (*Attestation, error) {
	in := crypto.NewReader(data)
	a := &Attestation{Replica: int(in.U16()), Range: Range{First: in.U64(), Last: in.U64()}}
	count := in.U32()
	ok := count <= MaxAttested && 0 < a.First && a.First <= a.Last
	for last := a.First - 1; ok && count > 0; count-- {
		n := in.U64()
		listed := Parts(in.U8())
		digests := previous.At(n)
		for part := range NumParts {
			if listed.Has(part) {
				digests[part] = in.Digest()
			}
		}
		ok = last < n && n <= a.Last && listed <= Whole && !digests[Batch].IsZero()
		a.Held = append(a.Held, Attested{N: n, Marks: digests})
		last = n
	}
	a.Signature = slices.Clone(in.Bytes())
	switch {
	case !ok || in.Done() != nil:
		return nil, fmt.Errorf("the attestation of batches %d to %d is malformed", a.First, a.Last)
	case !p.Voters.Has(a.Replica),
		crypto.Verify(p.Keys[a.Replica], p.Cluster, tagAttestation, a.signed(p.Cluster, p.State), a.Signature) != nil:
		return nil, fmt.Errorf("the attestation of batches %d to %d is not signed by a voter of the backup's epoch",
			a.First, a.Last)
	}
	return a, nil
}

// A Finding says which parts of a batch f+1 voters attest.
type Finding struct {
	N       uint64
	Parts   Parts // Parts is empty unless it has Batch.
	Marks   Marks
	Holders [NumParts]quorum.Set // Holders has the voters that attest each of the part digests.
	Open    bool                 // Open is set if the voters that have yet to answer could confirm another part.
}

// Find compares what the voters say about batch n. pending holds those that have yet to answer.
func (p *Panel) Find(n uint64, pending quorum.Set) Finding {
	f := Finding{N: n}
	said := make([]Marks, len(p.Latest))
	for i, a := range p.Latest {
		said[i] = a.At(n)
	}
	for part := Batch; part < NumParts && (part == Batch || f.Parts != 0); part++ {
		open := false
		for i := range p.Voters.All() {
			digest := said[i][part]
			same := p.Voters.Where(func(k int) bool { return !digest.IsZero() && said[k][part] == digest })
			if p.Voters.Vouch(same) {
				f.Parts = f.Parts.With(part)
				f.Marks[part] = digest
				f.Holders[part] = same
				open = false
				break
			}
			open = open || p.Voters.Vouch(same|pending)
		}
		f.Open = f.Open || open
	}
	return f
}

// Check returns an error unless all of the record is confirmed.
func (f *Finding) Check(r *Record) error {
	ok := r.Link == nil || r.Parts.Has(Proof)
	for part, digest := range r.Marks() {
		ok = ok && (digest.IsZero() || digest == f.Marks[part])
	}
	if !ok {
		return fmt.Errorf("batch %d is not what f+1 voters have attested", r.Header.N)
	}
	_, err := r.Parse()
	return err
}
