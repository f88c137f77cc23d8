package epochproof

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// epochOf returns an epoch with the given settings, in which all replicas vote except for the newcomers.
func epochOf(number uint64, settings string, newcomers ...int) *message.Epoch {
	e := &message.Epoch{Number: number, Boundary: 64 * number, Settings: []byte(settings)}
	e.Replicas = slices.Repeat([]message.Incarnation{{Number: 1}}, len(settings))
	for _, i := range newcomers {
		e.Replicas[i].Number = 0
	}
	return e
}

// certify returns the proof that one epoch has followed another, signed by the given replicas of the first.
func certify(before, after *message.Epoch, signers ...int) *message.EpochStart {
	m := &message.EpochStart{Before: before, Epoch: *after}
	m.State = message.State{
		Epoch: before.Number, N: after.Boundary,
		ConfigDigest:     before.ConfigDigest(cluster, crypto.Digest{}),
		NextConfigDigest: after.ConfigDigest(cluster, crypto.Digest{}),
	}

	for _, i := range signers {
		v := message.Checkpoint{
			Epoch: before.Number, Replica: message.ReplicaID(i), Incarnation: before.Replicas[i].Number,
			N: m.State.N, Boundary: m.State.N, Digest: message.CheckpointDigest(cluster, &m.State),
		}
		v.Signature = signer(before.Settings[i]).Sign(cluster, crypto.TagCheckpoint, v.AppendSigned(nil))
		m.Certificate.Votes = append(m.Certificate.Votes, v)
	}
	return m
}

func TestGenuineVotesProveNoOtherMembers(t *testing.T) {
	for name, forge := range map[string]func(c Chain){ //maporder: the cases are independent
		"other original settings": func(c Chain) { c[0].File = []byte("abcX") },
		"another previous epoch":  func(c Chain) { c[1].Before = epochOf(1, "AbcX") },
	} {
		c := history("abcd", "Abcd", "ABcd")
		for _, m := range c {
			m.Certificate.Votes = m.Certificate.Votes[:3] // The replica whose key is replaced has not signed.
		}
		forge(c)

		_, first := anchorOf("abcd").Enter(c[0])
		_, second := anchorOf("abcd").Enter(c[1])
		if (first == nil) == (second == nil) {
			t.Errorf("%s: the errors are %v and %v, want one for the forged proof only", name, first, second)
		}
	}
}

func TestNeitherANewcomerNorARemovedReplicaVotes(t *testing.T) {
	keys := []crypto.PublicKey{key('a'), nil, key('c'), key('d'), key('e'), key('f')}
	if got, want := VotersOf(keys, epochOf(1, "abcdef", 5)), []int{0, 2, 3, 4}; !slices.Equal(got, want) {
		t.Errorf("the voters are %v, want %v", got, want)
	}
}

func TestAFileMayListANewcomerAsAVoter(t *testing.T) {
	promoted := certify(epochOf(1, "abcde", 4), epochOf(2, "abcde"), 0, 1, 2)
	if _, err := anchorOf("abcde").Next(promoted); err != nil {
		t.Error(err)
	}
}

func TestAProofFromBeforeASealLeadsNowhere(t *testing.T) {
	sealed := anchorOf("abcd")
	sealed.Epoch = 1

	if _, err := sealed.Next(history("abcd", "Abcd")[0]); err == nil {
		t.Error("the sealed file was led to a key of the abandoned epoch")
	}
	if Vouched(sealed, history("Abcd", "abcd")[0]) {
		t.Error("the abandoned epoch counts as vouched for")
	}
}

func TestAChainKeepsTheProofThatGivesANewcomerItsVote(t *testing.T) {
	added, promoted, rejoined := epochOf(1, "abcde", 4), epochOf(2, "abcde"), epochOf(3, "abcde")
	all := Chain{certify(added, promoted, 0, 1, 2), certify(promoted, rejoined, 0, 1, 2, 3)}

	if got := epochs(kept(all)); !slices.Equal(got, []uint64{2, 3}) {
		t.Errorf("the chain has the epochs %v, want 2 and 3", got)
	}
	if got := epochs(anchorOf("abcde").Abridge(all)); !slices.Equal(got, []uint64{2}) {
		t.Errorf("the chain of a receipt has the epochs %v, want only 2", got)
	}
}

// A proof's digest leaves out the signatures, so the last of its senders can spoil them.
func TestAFollowerKeepsNoProofWhoseSignaturesAreSpoilt(t *testing.T) {
	settings := []string{"abcd", "Abcd", "ABcd", "ABcd"}
	genuine, spoilt := history(settings...), history(settings...)
	for _, m := range spoilt {
		m.Certificate.Votes[0].Signature[0]++
	}

	later := Follower{Anchor: anchorOf("ABcX")}
	later.Hear(key('A'), genuine[2:])
	later.Hear(key('B'), genuine[2:])
	later.Hear(key('c'), spoilt[2:])
	if len(later.Chain) > 0 {
		t.Error("the follower has kept a spoilt proof of a later epoch")
	}

	earlier := Follower{Anchor: anchorOf("ABcd")}
	earlier.Anchor.Epoch = 3
	earlier.Hear(key('A'), genuine[:1])
	earlier.Hear(key('B'), spoilt[:1])
	if len(earlier.Chain) > 0 {
		t.Error("the follower has filled a gap with a spoilt proof")
	}
}

func TestAnEpochHasSpreadOnceFPlusOneVotersKnowIt(t *testing.T) {
	f := Follower{Anchor: anchorOf("abcd")}
	f.HearEpoch(key('a'), 9)
	f.HearEpoch(key('z'), 9)
	f.HearEpoch(key('b'), 1)

	if !f.Spread(1) || f.Spread(2) {
		t.Errorf("epochs 1 and 2 have spread: %t and %t, want only the first", f.Spread(1), f.Spread(2))
	}
}
