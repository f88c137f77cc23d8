package backup

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// signersOf returns four keys derived from seed.
func signersOf(seed byte) (keys []crypto.Signer) {
	for i := range 4 {
		keys = append(keys, crypto.DevelopmentSigner(crypto.ClusterID{seed}, i))
	}
	return keys
}

func TestANewerFileNeedsTheKeysOfMoreThanFSigners(t *testing.T) {
	old, fresh := signersOf(7), signersOf(8)
	b := file(t, parse(t, old, ""), old) // replicas 0, 1 and 2 have signed
	for _, test := range []struct {
		rotated []int
		known   int // 0 if the backup must be refused
	}{{[]int{3}, 3}, {[]int{0}, 2}, {[]int{0, 3}, 2}, {[]int{0, 1}, 0}, {[]int{0, 1, 2, 3}, 0}} {
		keys := slices.Clone(old)
		for _, i := range test.rotated {
			keys[i] = fresh[i]
		}
		r, err := NewReader(bytes.NewReader(b), parse(t, keys, ""))
		switch {
		case test.known == 0:
			if err == nil || !strings.Contains(err.Error(), "nodes[1].key: "+crypto.FormatPublicKey(old[1].Public())) {
				t.Errorf("new keys for %v: got %v, want an error with the backup's keys", test.rotated, err)
			}
		case err != nil:
			t.Errorf("new keys for %v: %v", test.rotated, err)
		case !r.Proof.Partial || r.Proof.Known != test.known || len(r.Warnings("file")) != 1:
			t.Errorf("new keys for %v: got %+v, want a partial proof by %d keys, and a warning",
				test.rotated, r.Proof, test.known)
		}
	}
}

func TestOneTrustedKeyCannotSignForSeveralReplicas(t *testing.T) {
	keys := signersOf(7)
	trusted := parse(t, keys, "")
	forged := *trusted
	forged.Nodes = slices.Clone(trusted.Nodes)
	for i := range forged.Nodes {
		forged.Nodes[i].Key = trusted.Nodes[0].Key
	}
	b := file(t, &forged, slices.Repeat(keys[:1], 4))
	if _, err := read(b, trusted); err == nil || !strings.Contains(err.Error(), "has the keys of 1 of the replicas") {
		t.Errorf("got %v, want an error about too few keys", err)
	}
}

func TestAnEpochWithTooFewVotersIsRefused(t *testing.T) {
	keys := signersOf(7)
	c := parse(t, keys, "")
	e := &message.Epoch{Number: 3, Config: c.Digest(),
		Replicas: []message.Incarnation{{Number: 1}, {Number: 1}, {Number: 1}, {}}}
	if _, err := read(fileIn(t, c, keys, e), c); err == nil || !strings.Contains(err.Error(), "at least 4 voters, got 3") {
		t.Errorf("got %v, want an error about the voters", err)
	}
}

// sample returns the backup in format 2 that testdata/README.md describes, and the first and the
// last configuration of its cluster.
func sample(t *testing.T) (b []byte, first, last *config.Config) {
	t.Helper()
	b, err := os.ReadFile("testdata/version2.pbft")
	if err == nil {
		first, err = config.Load("testdata/version2-first.yaml")
	}
	if err == nil {
		last, err = config.Load("testdata/version2-last.yaml")
	}
	if err != nil {
		t.Fatal(err)
	}
	return b, first, last
}

func TestTheSecondFormatIsStillRead(t *testing.T) {
	b, first, last := sample(t)
	for _, test := range []struct {
		trusted *config.Config
		retired []int
	}{{first, []int{0, 1, 2}}, {last, nil}} {
		if _, err := read(b, test.trusted); err != nil {
			t.Fatal(err)
		}
		r, err := NewReader(bytes.NewReader(b), test.trusted)
		if err != nil {
			t.Fatal(err)
		}
		if r.Proof.Partial || !slices.Equal(r.Proof.Retired, test.retired) {
			t.Errorf("got %+v, want a full proof with the retired keys %v", r.Proof, test.retired)
		}
		if !bytes.Equal(AppendHeader(nil, r.Header), r.Raw()) {
			t.Error("the header is not encoded as it was read")
		}
	}
}

// TestAnOrderedChangeCounts relies on the sample being the last state of its epoch. That state names the next epoch,
// in which the first administrator is removed.
func TestAnOrderedChangeCounts(t *testing.T) {
	b, first, last := sample(t)
	r, err := NewReader(bytes.NewReader(b), first)
	if err != nil {
		t.Fatal(err)
	}
	h := r.Header
	if h.Setting("admins[1]") != first.Admins[0] || !slices.Equal(h.Latest(), last.Agreed()) {
		t.Errorf("the state has %v, and continues with %v; want %v", h.Agreed, h.Latest(), last.Agreed())
	}
	if !h.Withdrawn(first.Admins[0]) || h.Withdrawn(last.Admins[0]) {
		t.Error("only the first administrator should count as withdrawn")
	}
	h.Format, h.Next = 1, nil
	if w := h.Warnings(); len(w) != 1 || !strings.Contains(w[0], "format 1 does not record it") {
		t.Errorf("in format 1, got the warnings %q, want one about the next epoch", w)
	}
}

func TestAnAdministratorWhoWasRemovedLaterIsNamed(t *testing.T) {
	b, first, last := sample(t)
	later := *last
	later.Admins = first.Admins
	//maporder: the cases are independent
	for trusted, want := range map[*config.Config][]string{first: nil, last: nil, &later: last.Admins} {
		r, err := NewReader(bytes.NewReader(b), trusted)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(r.Proof.Unlisted, want) {
			t.Errorf("with the administrators %v in the file: got %v, want %v", trusted.Admins, r.Proof.Unlisted, want)
		}
	}
}

func TestTheChainAndTheNextEpochCannotBeChanged(t *testing.T) {
	b, first, _ := sample(t)
	for _, test := range []struct {
		name, want string
		edit       func(*Header)
	}{
		{"without the next epoch", "its next epoch does not match", func(h *Header) { h.Next = nil }},
		{"with other next settings", "its next epoch does not match", func(h *Header) { h.Next.Settings = h.Epoch.Settings }},
		{"without the chain", "2 are needed", func(h *Header) { h.Chain = nil }},
		{"with a gap", "2 are needed", func(h *Header) { h.Chain = h.Chain[2:] }},
		{"with a bad signature", "2 are needed", func(h *Header) { h.Chain[1].Certificate.Votes[0].Signature[0]++ }},
	} {
		forged := rewrite(t, b, first, func(h *Header, list []execution.Piece) []execution.Piece {
			test.edit(h)
			return list
		})
		if _, err := read(forged, first); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", test.name, err, test.want)
		}
	}
}
