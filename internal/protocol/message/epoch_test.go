package message

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

var testFile = crypto.Digest{7} // testFile is the digest of the configuration file's agreed values.

// testEpochStart returns the proof that the epoch with the given number began after batch n, because replica 1
// rejoined.
func testEpochStart(before *Epoch, number, n uint64) *EpochStart {
	e := Epoch{Number: number, Boundary: n, Config: testFile}
	for i := range 4 {
		e.Replicas = append(e.Replicas, before.Incarnation(i))
	}
	e.Replicas[1] = Incarnation{Number: e.Replicas[1].Number + 1, Nonce: number * 100, BeganUS: 5}
	m := &EpochStart{Before: before, Epoch: e, State: State{Epoch: number - 1, N: n}}
	m.State.ConfigDigest, m.State.NextConfigDigest = before.ConfigDigest(testCluster, testFile),
		e.ConfigDigest(testCluster, testFile)
	m.certify(0, 2, 3)
	return m
}

// certify replaces the certificate with one signed by the given replicas.
func (m *EpochStart) certify(replicas ...int) {
	m.Certificate = Certificate{}
	for _, i := range replicas {
		v := Checkpoint{
			Epoch: m.State.Epoch, Replica: ReplicaID(i), Incarnation: m.Before.Incarnation(i).Number,
			N: m.State.N, Digest: CheckpointDigest(testCluster, &m.State), Boundary: m.State.N,
		}
		v.Signature = signer(i).Sign(testCluster, crypto.TagCheckpoint, v.AppendSigned(nil))
		m.Certificate.Votes = append(m.Certificate.Votes, v)
	}
}

func epochVerifier() *Verifier {
	v := testVerifier()
	v.Epoch, v.Config = 0, testFile
	for i := range v.Members {
		v.Members[i].Incarnation = FirstIncarnation
	}
	return v
}

func TestSection12_AnEpochIsProvenByTheReplicasOfTheOneBefore(t *testing.T) {
	first := testEpochStart(nil, 1, 64)
	second := testEpochStart(&first.Epoch, 2, 192)
	for _, m := range []*EpochStart{first, second} {
		r := crypto.NewReader(m.Append(nil))
		got, err := ReadEpochStart(&r)
		if err != nil || r.Done() != nil || !reflect.DeepEqual(got, m) {
			t.Fatalf("epoch %d is read back as %+v, %v", m.Number(), got, err)
		}
		v, err := epochVerifier().EpochStart(got)
		if err != nil {
			t.Fatal(err)
		}
		if v.Epoch != m.Number() || v.Members[1].Incarnation != m.Epoch.Replicas[1].Number {
			t.Errorf("epoch %d: the verifier has the wrong epoch or incarnation: %+v", m.Number(), v)
		}
		if err := v.Certificate(&m.Certificate); err != nil {
			t.Errorf("epoch %d rejects the certificate of its own first state: %v", m.Number(), err)
		}
		later := m.Certificate
		later.Votes = append([]Checkpoint(nil), later.Votes...)
		for i := range later.Votes {
			later.Votes[i].N += 64
		}
		refused(t, "a later state that the previous epoch certified", v.Certificate(&later), "epoch")
	}
}

func TestSection12_AFalseProofOfAnEpochIsRefused(t *testing.T) {
	for want, change := range map[string]func(m *EpochStart){
		"2 votes":                      func(m *EpochStart) { m.certify(0, 3) },
		"certificate of its boundary":  func(m *EpochStart) { m.Certificate = Certificate{} },
		"names a different next epoch": func(m *EpochStart) { m.Epoch.Replicas[1].Nonce++ },
		"does not follow the state":    func(m *EpochStart) { m.Epoch.Number++ },
		"not for the boundary":         func(m *EpochStart) { m.State.LastTimeUS++ },
		"does not have the configuration": func(m *EpochStart) {
			m.Before = &Epoch{Replicas: make([]Incarnation, 4)}
			m.certify(0, 2, 3)
		},
		"it has 3 replicas, but its settings list 4": func(m *EpochStart) { m.Epoch.Replicas = m.Epoch.Replicas[:3] },
		"replica 2: signature":                       func(m *EpochStart) { m.Certificate.Votes[1].Signature[0]++ },
		"does not follow the state at 64 of":         func(m *EpochStart) { m.Epoch.Config[0]++ },
	} {
		m := testEpochStart(nil, 1, 64)
		change(m)
		if _, err := epochVerifier().EpochStart(m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want one that contains %q", err, want)
		}
	}
}

// FuzzReadEpochStart fuzzes the decoding and verification of proofs, which may come from faulty replicas.
func FuzzReadEpochStart(f *testing.F) {
	f.Add(testEpochStart(nil, 1, 64).Append(nil))
	f.Add(changed(nil, 1, 64, "0123456", 0, 1, 2).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := crypto.NewReader(b)
		m, err := ReadEpochStart(&r)
		if err != nil || r.Done() != nil {
			return
		}
		if string(m.Append(nil)) != string(b) {
			t.Errorf("%x parses, but is re-encoded as %x", b, m.Append(nil))
		}
		_, _ = settling(epochVerifier()).EpochStart(m)
	})
}

// settling lets v parse toy settings, which have one character for each replica: '-' if it was removed, and anything
// else if it has a key. The settings "file" stand for the original four replicas.
func settling(v *Verifier) *Verifier {
	v.Settle = func(settings []byte) (Params, error) {
		p := Params{Cluster: testCluster, N: len(settings), Window: v.Window, ConfigDigest: testCluster.ValueDigest(settings)}
		if string(settings) == "file" {
			p.ConfigDigest = testFile
			settings = []byte("0123")
		}
		for i, has := range settings {
			var key crypto.PublicKey
			if has != '-' {
				key = signer(i).Public()
			}
			p.Keys = append(p.Keys, key)
		}
		return p, nil
	}
	return v
}

// changed returns the proof for an epoch with new settings. The argument before is the previous epoch.
func changed(before *Epoch, number, n uint64, settings string, signers ...int) *EpochStart {
	e := Epoch{Number: number, Boundary: n, Config: testCluster.ValueDigest([]byte(settings)), Settings: []byte(settings)}
	for _, has := range settings {
		var now Incarnation
		if has != '-' {
			now.Number = 1
		}
		e.Replicas = append(e.Replicas, now)
	}
	m := &EpochStart{Before: before, Epoch: e, State: State{Epoch: number - 1, N: n}}
	m.State.ConfigDigest, m.State.NextConfigDigest = before.ConfigDigest(testCluster, testFile),
		e.ConfigDigest(testCluster, testFile)
	if m.NeedsFile() {
		m.File = []byte("file")
	}
	m.certify(signers...)
	return m
}

func TestSection12_AnEpochWithOtherMembers(t *testing.T) {
	first := changed(nil, 1, 64, "0123456", 0, 1, 2)
	second := changed(&first.Epoch, 2, 192, "-123456", 0, 3, 4, 5, 6)
	for _, m := range []*EpochStart{first, second} {
		r := crypto.NewReader(m.Append(nil))
		got, err := ReadEpochStart(&r)
		if err != nil || r.Done() != nil || !reflect.DeepEqual(got, m) {
			t.Fatalf("epoch %d is read back as %+v, %v", m.Number(), got, err)
		}
	}
	next, err := settling(epochVerifier()).EpochStart(first)
	if err != nil {
		t.Fatal(err)
	}
	if next.Quorum != 5 || len(next.Members) != 7 {
		t.Errorf("got the verifier %+v, want 7 members and a quorum of 5", next)
	}
	last, err := next.EpochStart(second)
	if err != nil {
		t.Fatal(err)
	}
	if last.Quorum != 4 || !last.Members[0].Mute {
		t.Errorf("got the verifier %+v, want a quorum of 4 and no vote for replica 0", last)
	}
	// A verifier that knows only the first four replicas cannot tell whether the seven are members.
	if _, err := settling(epochVerifier()).EpochStart(second); !errors.Is(err, ErrUnknownSigners) {
		t.Errorf("a proof signed by unknown members gave %v, want ErrUnknownSigners", err)
	}
	few := changed(&first.Epoch, 2, 192, "-123456", 0, 3, 4, 5)
	if _, err := next.EpochStart(few); err == nil || !strings.Contains(err.Error(), "4 votes") {
		t.Errorf("a proof signed by four of seven replicas gave %v, want an error about too few votes", err)
	}
}
