package transport

import (
	"bytes"
	"testing"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// verifyingLink returns a link to replica 3 that is not connected to anything.
func verifyingLink(t testing.TB) *link {
	tr, err := New(Options{Config: testConfig(t, ""), Verifier: testVerifier(), Limits: testLimits}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tr.Stop)
	return newLink(tr.peers[3], "", tr.epoch.Load(), nil)
}

// paid returns the number of signatures that are verified while f runs.
func (l *link) paid(f func()) int {
	w := l.p.work
	w.SetLimit(0) // Stop the bucket from refilling.
	before := w.Tokens()
	f()
	return int(before - w.Tokens())
}

func TestWhatWasVerifiedIsNotVerifiedAgain(t *testing.T) {
	l := verifyingLink(t)
	d := newDecoder(l)
	vote, certificate, change := testCheckpoint(0), &message.StableCertificate{Certificate: testCertificate()},
		testViewChange()
	for _, c := range []struct {
		name string
		m    message.Message
		want int
	}{
		{"a vote", &vote, 1},
		{"the vote again", &vote, 0},
		{"a certificate with it and two others", certificate, 2},
		{"the certificate again", certificate, 0},
		{"a view change with the certificate", change, 1},
		{"the view change again", change, 0},
	} {
		frame := frameOf(testEpoch, c.m)
		got := l.paid(func() {
			if msgs, err := d.frame(frame); err != nil || len(msgs) != 1 {
				t.Fatalf("%s: got messages %v and error %v, want one message", c.name, msgs, err)
			}
		})
		if got != c.want {
			t.Errorf("%s: %d signatures are verified, want %d", c.name, got, c.want)
		}
	}
}

func TestAVerifiedSignatureVouchesForNoOtherBytes(t *testing.T) {
	l := verifyingLink(t)
	key, signed := signer(1).Public(), []byte("what is signed")
	sig := signer(1).Sign(testCluster, crypto.TagCheckpoint, signed)
	verify := func(key crypto.PublicKey, tag crypto.Tag, signed, sig []byte) error {
		return l.verify(key, testCluster, tag, signed, sig)
	}
	if err := verify(key, crypto.TagCheckpoint, signed, sig[:]); err != nil {
		t.Fatal(err)
	}
	for range 2 { // The second round checks that a failure is not cached as a success.
		for i := range signed {
			if other := bytes.Clone(signed); verify(key, crypto.TagCheckpoint, flip(other, i), sig[:]) == nil {
				t.Errorf("a change to byte %d of the signed data went undetected", i)
			}
		}
		for i := range sig {
			if other := bytes.Clone(sig[:]); verify(key, crypto.TagCheckpoint, signed, flip(other, i)) == nil {
				t.Errorf("a change to byte %d of the signature went undetected", i)
			}
		}
		if verify(signer(2).Public(), crypto.TagCheckpoint, signed, sig[:]) == nil {
			t.Error("the signature was accepted for another replica")
		}
		if verify(key, crypto.TagViewChange, signed, sig[:]) == nil {
			t.Error("the signature was accepted for another kind of message")
		}
		if verify(key, crypto.TagCheckpoint, signed[1:], sig[:]) == nil ||
			verify(key, crypto.TagCheckpoint, signed, sig[1:]) == nil {
			t.Error("a missing byte went undetected")
		}
	}
}

func flip(b []byte, i int) []byte {
	b[i] ^= 1
	return b
}

func TestAPeerCanEvictOnlyItsOwnSignatures(t *testing.T) {
	var v verified
	v.init(4)
	number := func(n int) crypto.Digest { return testCluster.NullDigest(0, uint64(n)) }
	v.add(1, number(0))
	for n := range 10 * maxVerified {
		v.add(3, number(n))
	}
	if !v.has(number(0)) {
		t.Error("a signature from another peer was forgotten")
	}
	if !v.has(number(10*maxVerified-1)) || v.has(number(1)) || len(v.known) != maxVerified+1 {
		t.Errorf("%d signatures are remembered, want the newest %d of the peer", len(v.known), maxVerified)
	}
}

func TestViewChangesOfAllReplicasPassAtOnce(t *testing.T) {
	w, now := newWork(128), time.Now()
	for range protocol.MaxReplicas { // Each view change has a certificate with no cached votes.
		for range protocol.MaxReplicas + 1 {
			if wait := w.ReserveN(now, 1).DelayFrom(now); wait > 0 {
				t.Fatalf("a signature had to wait for %s, want no delay", wait)
			}
		}
	}
}

func TestAPeerThatMakesTooMuchWorkIsReadMoreSlowly(t *testing.T) {
	w, now := newWork(128), time.Now()
	for w.ReserveN(now, 1).DelayFrom(now) <= 0 {
	}
	verified := 0
	for end := now.Add(time.Minute); now.Before(end); verified++ {
		now = now.Add(w.ReserveN(now, 1).DelayFrom(now))
	}
	if most := int(60*w.Limit()) + 1; verified > most {
		t.Errorf("%d signatures were verified in a minute, want at most %d", verified, most)
	}
	l := verifyingLink(t)
	l.close(errStopping)
	l.rest(time.Hour) // This returns at once, because the link is closed.
}

// BenchmarkSigned measures the cost of decoding a signed message, both when it is new and when its signatures are
// cached.
func BenchmarkSigned(b *testing.B) {
	vote := testCheckpoint(0)
	for name, m := range map[string]message.Message{
		"vote": &vote, "certificate": &message.StableCertificate{Certificate: testCertificate()},
		"view change": testViewChange(),
	} {
		frame := frameOf(testEpoch, m)
		run := func(b *testing.B, d *decoder) {
			b.SetBytes(int64(len(frame)))
			for b.Loop() {
				if msgs, err := d.frame(frame); err != nil || len(msgs) != 1 {
					b.Fatal(msgs, err)
				}
			}
		}
		b.Run(name+"/new", func(b *testing.B) {
			d, _ := testDecoder()
			run(b, d)
		})
		b.Run(name+"/again", func(b *testing.B) { run(b, newDecoder(verifyingLink(b))) })
	}
}
