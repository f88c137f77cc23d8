package epochproof

import (
	"crypto/ed25519"
	"errors"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

var cluster = crypto.ClusterID{1}

// In these tests, the settings of an epoch consist of one letter for each replica. The letter names the replica's key.

func signer(name byte) crypto.Signer {
	seed := [ed25519.SeedSize]byte{name}
	return crypto.NewSigner(ed25519.NewKeyFromSeed(seed[:]))
}

func key(name byte) crypto.PublicKey { return signer(name).Public() }

func settle(settings []byte) (message.Params, error) {
	p := message.Params{Cluster: cluster, ConfigDigest: cluster.ValueDigest(settings), Settle: settle}
	for _, name := range settings {
		p.Keys = append(p.Keys, key(name))
	}
	return p, nil
}

func anchorOf(file string) Anchor {
	p, _ := settle([]byte(file))
	return NewAnchor(&p)
}

// history returns the proofs of a cluster that goes through the given settings. Settings that
// repeat stand for an epoch in which a replica rejoined. All replicas sign each proof.
func history(settings ...string) (c Chain) {
	var before *message.Epoch
	for i, next := range settings[1:] {
		number, old := uint64(i+1), []byte(settings[i])
		m := &message.EpochStart{
			Before: before,
			Epoch:  message.Epoch{Number: number, Boundary: 64 * number, Config: cluster.ValueDigest([]byte(next))},
		}
		if next != settings[0] || settingsOf(before) != nil {
			m.Epoch.Settings = []byte(next)
		}
		for range next {
			m.Epoch.Replicas = append(m.Epoch.Replicas, message.Incarnation{Number: 1})
		}
		if m.NeedsFile() {
			m.File = old
		}
		m.State = message.State{
			Epoch: number - 1, N: m.Epoch.Boundary,
			ConfigDigest:     before.ConfigDigest(cluster, cluster.ValueDigest(old)),
			NextConfigDigest: m.Epoch.ConfigDigest(cluster, crypto.Digest{}),
		}
		for index, name := range old {
			v := message.Checkpoint{
				Epoch: number - 1, Replica: message.ReplicaID(index), Incarnation: 1,
				N: m.State.N, Boundary: m.State.N, Digest: message.CheckpointDigest(cluster, &m.State),
			}
			v.Signature = signer(name).Sign(cluster, crypto.TagCheckpoint, v.AppendSigned(nil))
			m.Certificate.Votes = append(m.Certificate.Votes, v)
		}
		c, before = append(c, m), &m.Epoch
	}
	return c
}

func kept(all Chain) (c Chain) {
	for _, m := range all {
		c = c.With(m)
	}
	return c
}

func epochs(c Chain) (numbers []uint64) {
	for _, m := range c {
		numbers = append(numbers, m.Number())
	}
	return numbers
}

func TestAChainKeepsOnlyChangesAndTheLatestProof(t *testing.T) {
	c := kept(history("abcd", "abcd", "Abcd", "Abcd", "Abcd", "ABcd", "ABcd", "ABcd"))
	if got, want := epochs(c), []uint64{2, 5, 7}; !slices.Equal(got, want) || !c.Complete() {
		t.Fatalf("the chain has the epochs %v (complete: %t), want %v", got, c.Complete(), want)
	}
	if a, _ := anchorOf("abcd").Follow(c); a.Epoch != 7 {
		t.Errorf("the first file leads to epoch %d, want 7", a.Epoch)
	}
	if c[1:].Complete() || (Chain{c[0], c[2]}).Complete() {
		t.Error("a chain with a gap counts as complete")
	}
}

func TestAFileOfAnyAgeLeadsToTheLatestEpoch(t *testing.T) {
	settings := []string{"abcd", "Abcd", "ABcd", "ABcde", "ABCde", "ABCDe"}
	for _, file := range settings {
		if a, _ := anchorOf(file).Follow(history(settings...)); a.Epoch != 5 || a.Voter(key('D')) != 3 {
			t.Errorf("the file %s leads to epoch %d, want 5", file, a.Epoch)
		}
	}
}

func TestRetiredKeysBelowAQuorumForgeNoEpoch(t *testing.T) {
	for file, forged := range map[string]string{"abcd": "xycd", "abcdefg": "wxyzefg"} {
		// The forger holds f+1 of the file's keys. It claims that the cluster began with those and some keys of its
		// own, and then changed either to exactly the keys in the file or to others.
		for _, next := range []string{file, "Q" + forged[1:]} {
			if _, err := anchorOf(file).Next(history(forged, next)[0]); !errors.Is(err, ErrUntrusted) {
				t.Errorf("forged change from %s to %s: with the file %s, got %v, want ErrUntrusted", forged, next, file, err)
			}
		}
	}
}

func TestACurrentFileVerifiesTheChangeThatHasRetiredASigner(t *testing.T) {
	proof := history("abcd", "Abcd")[0]
	proof.Certificate.Votes = proof.Certificate.Votes[:3] // The retired key is one of only three signers.
	if _, err := anchorOf("Abcd").Next(proof); !errors.Is(err, ErrUntrusted) {
		t.Fatalf("got %v, want ErrUntrusted", err)
	}

	for file, want := range map[string]bool{"Abcd": true, "AbcD": false, "abcd": false} {
		if got := Vouched(anchorOf(file), proof); got != want {
			t.Errorf("with the file %s, got %t, want %t", file, got, want)
		}
	}
	if Vouched(anchorOf("abcd"), history("xyzd", "abcd")[0]) {
		t.Error("a single member has vouched for an epoch")
	}

	proof.Certificate.Votes[1].Signature[0] ^= 1
	if Vouched(anchorOf("Abcd"), proof) {
		t.Error("a proof with an invalid signature counts as vouched for")
	}
}

func TestAnOldProofDoesNotLeadBackToRetiredKeys(t *testing.T) {
	// Three keys of the new file signed the first proof, but it leads to the retired key a.
	c := history("abcd", "abcde", "Abcde")
	if a, accepted := anchorOf("Abcde").Follow(c[:1]); len(accepted) > 0 {
		t.Errorf("the new file was led back to epoch %d", a.Epoch)
	}
}

func TestNoSignedByteOfAProofCanBeChanged(t *testing.T) {
	encoded := history("abcd", "Abcd")[0].Append(nil)
	for i := range encoded {
		changed := slices.Clone(encoded)
		changed[i] ^= 1
		c, err := Parse([][]byte{changed})
		if err != nil {
			continue
		}
		if _, err := anchorOf("abcd").Next(c[0]); err == nil {
			t.Errorf("the proof is accepted although byte %d of %d is changed", i, len(encoded))
		}
	}
}

func TestAProofThatCannotBeVerifiedNeedsAQuorumOfSenders(t *testing.T) {
	latest := history("abcd", "Abcd", "ABcd", "ABcd")[2:]
	f := Follower{Anchor: anchorOf("ABcX")}
	for _, name := range []byte("ABBAzd") { // two members, each twice, and two unknown keys
		f.Hear(key(name), latest)
		if f.Anchor.Epoch != 0 {
			t.Fatalf("the proof is believed after %c has sent it", name)
		}
	}
	f.Hear(key('c'), latest)
	if f.Anchor.Epoch != 3 {
		t.Error("the proof is not believed although three members have sent it")
	}
}

func TestAGapIsFilledOnlyWithWhatACorrectReplicaShows(t *testing.T) {
	c := history("abcd", "Abcd", "ABcd")
	f := Follower{Anchor: anchorOf("ABcd")}
	f.Hear(key('A'), Chain{history("wxyz", "Abcd")[0], c[1]})
	f.Hear(key('B'), c)
	if got := epochs(f.Chain); !slices.Equal(got, []uint64{2}) {
		t.Fatalf("after one sender for each proof, the chain has the epochs %v, want only 2", got)
	}
	f.Hear(key('c'), c)
	if !slices.Equal(f.Chain, c) {
		t.Errorf("after two senders, the chain has the epochs %v, want the true proofs", epochs(f.Chain))
	}
}

func TestALongChainTravelsInPages(t *testing.T) {
	var c Chain
	for number := range uint64(20) {
		c = append(c, &message.EpochStart{Epoch: message.Epoch{Number: number + 1, Settings: make([]byte, 30<<10)}})
	}
	pages := 0
	got, err := Collect(2, func(after uint64) ([][]byte, bool, error) {
		pages++
		proofs, more := c.After(after).Page()
		return proofs, more, nil
	})
	if err != nil || !slices.Equal(epochs(got), epochs(c[2:])) || pages != 3 {
		t.Errorf("got the epochs %v in %d pages (%v), want 3 to 20 in 3 pages", epochs(got), pages, err)
	}
}

func TestAnEndlessChainIsCutShort(t *testing.T) {
	got, err := Collect(0, func(after uint64) ([][]byte, bool, error) {
		m := &message.EpochStart{Epoch: message.Epoch{Number: after + 1}}
		return [][]byte{m.Append(nil)}, true, nil
	})
	if want := MaxChainBytes / PageBytes; err != nil || len(got) != want {
		t.Errorf("got %d pages (%v), want %d", len(got), err, want)
	}
}

func FuzzReadChain(f *testing.F) {
	real := history("abcd", "Abcd", "Abcd")
	f.Add(real.Append(nil))
	first := anchorOf("abcd")
	f.Fuzz(func(t *testing.T, b []byte) {
		r := crypto.NewReader(b)
		c, err := ReadChain(&r)
		if err != nil {
			return
		}
		_, accepted := first.Follow(c)
		for _, m := range accepted {
			if m.Number() > 2 || m.Digest(cluster) != real[m.Number()-1].Digest(cluster) {
				t.Errorf("accepted a proof of epoch %d that nobody signed", m.Number())
			}
		}
	})
}

func TestAFileBridgesAGapOnlyTogetherWithTheAnchor(t *testing.T) {
	for _, c := range []struct {
		name, anchor, file string
		history            []string
		want               uint64
	}{
		{"a newer file", "abcd", "ABcd", []string{"abcd", "Abcd", "ABcd", "ABcd"}, 3},
		{"no newer file", "abcd", "abcd", []string{"abcd", "Abcd", "ABcd", "ABcd"}, 0},
		{"the retired keys of an older file", "ABCd", "abcd", []string{"abcd", "abcd", "xbcd"}, 0},
	} {
		f := Follower{Anchor: anchorOf(c.anchor), File: anchorOf(c.file)}
		f.Hear(key('z'), Chain{history(c.history...).Latest()})
		if f.Anchor.Epoch != c.want {
			t.Errorf("%s: the follower is in epoch %d, want %d", c.name, f.Anchor.Epoch, c.want)
		}
	}
}
