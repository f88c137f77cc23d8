package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// parse returns a configuration whose replicas have these keys, if any.
func parse(t testing.TB, keys []crypto.Signer, extra string) *config.Config {
	t.Helper()
	text := "client_window: 64\nnodes:\n"
	for i := range 4 {
		text += fmt.Sprintf("  - {host: localhost, port: %d", 30000+i)
		if keys != nil {
			text += ", key: " + crypto.FormatPublicKey(keys[i].Public())
		}
		text += "}\n"
	}
	c, err := config.Parse("test", []byte(text+extra))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// file returns a backup of a small state, certified by three replicas of c.
func file(t testing.TB, c *config.Config, signers []crypto.Signer) []byte {
	return fileIn(t, c, signers, nil)
}

// fileIn is like file, but for a state in an epoch that began while the cluster was running.
func fileIn(t testing.TB, c *config.Config, signers []crypto.Signer, epoch *message.Epoch) []byte {
	b, _ := fileOf(t, c, signers, epoch, 0)
	return b
}

// fileOf is like fileIn, for any format. It also returns the engine that has the state.
func fileOf(
	t testing.TB, c *config.Config, signers []crypto.Signer, epoch *message.Epoch, format uint32,
) ([]byte, *execution.Engine) {
	t.Helper()
	e, err := execution.New(execution.Config{Params: message.Params{
		Cluster: c.ClusterID, ClientWindow: c.ClientWindow, MaxCachedResult: c.MaxCachedResult, ReplyBytes: c.ReplyBytes,
		MaxClients: c.MaxClients, ConfigDigest: c.Digest(),
	}}, kv.New())
	if err != nil {
		t.Fatal(err)
	}
	var groups []request.GroupView
	for i, op := range []string{"put colour green", "put long " + strings.Repeat("v", 300), "get colour"} {
		g := request.Group{Client: string(rune('a' + i)), Session: 7,
			Requests: []request.Request{{Number: 5, Kind: request.KindOperation, Op: []byte(op)}}}
		v, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		groups = append(groups, v)
	}
	b := message.NewBatch(c.ClusterID, message.Header{N: 1, WallUS: 1_700_000_000_000_000}, groups)
	e.Execute(&consensus.Exec{N: 1, TimeUS: b.Header.WallUS, Digest: b.Digest, Batch: b, Checkpoint: true})
	for e.HasWork() {
		e.Advance()
	}
	r := e.OpenSnapshot(1)
	h := &Header{Format: format, Cluster: c.ClusterID, Agreed: c.Agreed(), State: *r.State(), Epoch: epoch}
	if epoch != nil {
		h.State.Epoch, h.State.ConfigDigest = epoch.Number, epoch.ConfigDigest(c.ClusterID, c.Digest())
	}
	for i := range 3 {
		m := message.Checkpoint{Epoch: h.State.Epoch, Replica: message.ReplicaID(i), Incarnation: epoch.Incarnation(i).Number,
			N: 1, Digest: message.CheckpointDigest(c.ClusterID, &h.State)}
		signer := crypto.DevelopmentSigner(c.ClusterID, i)
		if signers != nil {
			signer = signers[i]
		}
		m.Signature = signer.Sign(c.ClusterID, crypto.TagCheckpoint, m.AppendSigned(nil))
		h.Certificate.Votes = append(h.Certificate.Votes, m)
	}
	out := AppendHeader(nil, h)
	for done := false; !done; {
		var list []execution.Piece
		if list, done, err = r.Next(); err != nil {
			t.Fatal(err)
		}
		for i := range list {
			out = AppendPiece(out, &list[i])
		}
	}
	return AppendEnd(out), e
}

// read reads a whole backup, and returns its pieces.
func read(b []byte, c *config.Config) (list []execution.Piece, err error) {
	r, err := NewReader(bytes.NewReader(b), c)
	for err == nil {
		var p *execution.Piece
		if p, err = r.Next(); err == nil {
			list = append(list, execution.Piece{Component: p.Component, Index: p.Index, Data: bytes.Clone(p.Data)})
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return list, err
}

func TestABackupIsReadAsItWasWritten(t *testing.T) {
	c := parse(t, nil, "")
	b := file(t, c, nil)
	list, err := read(b, c)
	if err != nil {
		t.Fatal(err)
	}
	if len(list) != 2+3+1 { // two keys, three clients and the history's frontier
		t.Errorf("the backup has %d pieces, want 6", len(list))
	}
	r, err := NewReader(bytes.NewReader(b), c)
	if err != nil {
		t.Fatal(err)
	}
	copied := bytes.Clone(r.Raw())
	for err == nil {
		_, err = r.Next()
		copied = append(copied, r.Raw()...)
	}
	if !bytes.Equal(copied, b) {
		t.Error("the records, read one by one, do not add up to the file")
	}
	if got, want := r.Describe(), fmt.Sprintf("the state after batch 1, of 2023-11-14T22:13:20Z, in %d bytes; "+
		"3 replicas signed it; it has no history, which receipts and feeds need", len(b)); got != want {
		t.Errorf("Describe() = %s, want %s", got, want)
	}
}

// places returns the offsets at which to damage the backup b. By default they cover the magic and, for each record,
// its head, its checksum, and the first, the last and every 29th byte of its data.
func places(b []byte) (list []int) {
	for i := range startSize {
		list = append(list, i)
	}
	for at := startSize; at < len(b); {
		data := at + recordHead
		sum := data + int(binary.BigEndian.Uint32(b[at+5:]))
		for ; at < sum+recordSum; at++ {
			if longtest.Enabled() || at <= data || at >= sum-1 || at%29 == 0 {
				list = append(list, at)
			}
		}
	}
	return list
}

func TestAChangedByteIsNoticed(t *testing.T) {
	c := parse(t, nil, "")
	b := file(t, c, nil)
	for _, i := range places(b) {
		b[i] ^= 1 << (i % 8)
		if _, err := read(b, c); err == nil {
			t.Errorf("a change to byte %d of %d went undetected", i, len(b))
		} else if i >= startSize && !strings.HasPrefix(err.Error(), "at byte ") {
			t.Errorf("byte %d was changed, but the error gives no position: %v", i, err)
		}
		b[i] ^= 1 << (i % 8)
	}
}

func TestAShortFileIsNoticed(t *testing.T) {
	c := parse(t, nil, "")
	b := file(t, c, nil)
	for _, i := range places(b) {
		want := fmt.Sprintf("at byte %d: it is cut short here", i)
		if i < startSize {
			want = "it is not a backup"
		}
		if _, err := read(b[:i], c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("reading the first %d of %d bytes: got error %v, want %q", i, len(b), err, want)
		}
	}
	if _, err := read(append(b, 0), c); err == nil || !strings.Contains(err.Error(), "there is data after the final "+
		"record") {
		t.Errorf("with a trailing byte: got %v, want an error about data after the final record", err)
	}
}

// rewrite edits a backup and writes it out with correct checksums, as a forger would.
func rewrite(
	t testing.TB, b []byte, c *config.Config, edit func(h *Header, list []execution.Piece) []execution.Piece,
) []byte {
	t.Helper()
	list, err := read(b, c)
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewReader(bytes.NewReader(b), c)
	if err != nil {
		t.Fatal(err)
	}
	list = edit(r.Header, list)
	out := AppendHeader(nil, r.Header)
	for i := range list {
		out = AppendPiece(out, &list[i])
	}
	return AppendEnd(out)
}

func TestOnlyTheCertifiedStateIsAccepted(t *testing.T) {
	var keys, others []crypto.Signer
	for i := range 4 {
		keys, others = append(keys, crypto.DevelopmentSigner(crypto.ClusterID{7}, i)),
			append(others, crypto.DevelopmentSigner(crypto.ClusterID{8}, i))
	}
	c := parse(t, keys, "")
	b := file(t, c, keys)
	keep := func(_ *Header, list []execution.Piece) []execution.Piece { return list }
	if got := rewrite(t, b, c, keep); !bytes.Equal(got, b) {
		t.Fatal("rewriting the file without changes gave different bytes")
	}
	for name, test := range map[string]struct { //maporder: the cases are independent
		want string
		edit func(h *Header, list []execution.Piece) []execution.Piece
	}{
		"a value": {"keys and values hash to", func(_ *Header, l []execution.Piece) []execution.Piece {
			l[0].Data[len(l[0].Data)-1]++
			return l
		}},
		"no keys": {"keys and values hash to", func(_ *Header, l []execution.Piece) []execution.Piece { return l[2:] }},
		"a key": {"keys and values hash to", func(_ *Header, l []execution.Piece) []execution.Piece {
			return append(l[:1], l[2:]...)
		}},
		"a client": {"clients hash to", func(_ *Header, l []execution.Piece) []execution.Piece {
			return append(l[:4], l[5])
		}},
		"an order": {"out of order", func(_ *Header, l []execution.Piece) []execution.Piece {
			l[0], l[1] = l[1], l[0]
			return l
		}},
		"twice": {"out of order", func(_ *Header, l []execution.Piece) []execution.Piece { l[1] = l[0]; return l }},
		"history": {"the history's frontier is missing", func(_ *Header, l []execution.Piece) []execution.Piece {
			return l[:5]
		}},
		"a number": {"no replica has signed its state", func(h *Header, l []execution.Piece) []execution.Piece {
			h.State.N++
			return l
		}},
		"a root": {"no replica has signed its state", func(h *Header, l []execution.Piece) []execution.Piece {
			h.State.AppRoot[0]++
			return l
		}},
		"a setting": {"its settings do not match its state", func(h *Header, l []execution.Piece) []execution.Piece {
			h.Agreed[0].Name = "x"
			h.Agreed = append(h.Agreed, config.Value{Name: "replicas", Value: "4"})
			return l
		}},
		"two signatures": {"2 votes, but needs between 3", func(h *Header, l []execution.Piece) []execution.Piece {
			h.Certificate.Votes = h.Certificate.Votes[:2]
			return l
		}},
		"no signature": {"no replica has signed its state", func(h *Header, l []execution.Piece) []execution.Piece {
			h.Certificate.Votes = nil
			return l
		}},
		"one signature three times": {"after that of", func(h *Header, l []execution.Piece) []execution.Piece {
			v := h.Certificate.Votes
			v[1], v[2] = v[0], v[0]
			return l
		}},
	} {
		if _, err := read(rewrite(t, b, c, test.edit), c); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got error %v, want %q", name, err, test.want)
		}
	}
	for name, test := range map[string]struct { //maporder: the cases are independent
		trusted *config.Config
		want    string
	}{
		"other keys": {parse(t, others, ""), "has the keys of 0 of the replicas that signed it, and 2 are needed"},
		"no keys":    {parse(t, nil, ""), "has the keys of 0 of the replicas that signed it, and 2 are needed"},
		"another cluster": {parse(t, keys, "cluster_id: "+strings.Repeat("ab", 32)),
			"the configuration is for cluster abab"},
	} {
		if _, err := read(b, test.trusted); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got error %v, want %q", name, err, test.want)
		}
	}
	if _, err := read(file(t, c, others), c); err == nil || !strings.Contains(err.Error(), "signature does not verify") {
		t.Errorf("signed with other keys: got %v, want an error about the signature", err)
	}
}

// resum corrects the checksums of all records, so that the reader gets past the first altered one.
func resum(b []byte) []byte {
	b = bytes.Clone(b)
	for at := startSize; at+recordHead <= len(b); {
		end := at + recordHead + int(binary.BigEndian.Uint32(b[at+5:]))
		if end+recordSum > len(b) {
			break
		}
		binary.BigEndian.PutUint32(b[end:], crc32.Checksum(b[at:end], castagnoli))
		at = end + recordSum
	}
	return b
}

// Someone who has nothing left but an old backup must not need an old program to read it.
func TestTheFirstFormatIsStillRead(t *testing.T) {
	b, err := os.ReadFile("testdata/version1.pbft")
	if err != nil {
		t.Fatal(err)
	}
	if list, err := read(b, parse(t, nil, "")); err != nil || len(list) != 6 {
		t.Errorf("got %d pieces and error %v, want 6 pieces", len(list), err)
	}
}

func TestAStateOfALaterEpochIsProven(t *testing.T) {
	c := parse(t, nil, "")
	e := &message.Epoch{Number: 3, Boundary: 1, Config: c.Digest(),
		Replicas: []message.Incarnation{{Number: 1}, {Number: 2, Nonce: 7}, {Number: 1}, {Number: 4, Nonce: 8}}}
	b := fileIn(t, c, nil, e)
	if _, err := read(b, c); err != nil {
		t.Error(err)
	}
	forged := rewrite(t, b, c, func(h *Header, l []execution.Piece) []execution.Piece {
		h.Epoch.Replicas[1].Number = 1
		return l
	})
	if _, err := read(forged, c); err == nil || !strings.Contains(err.Error(), "its settings do not match its state") {
		t.Errorf("with a forged incarnation: got %v, want an error about the settings", err)
	}
}

// FuzzReader checks that any file is either refused without a panic or yields the certified state.
func FuzzReader(f *testing.F) {
	c := parse(f, nil, "")
	b := file(f, c, nil)
	want, err := read(b, c)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		f.Add(rewrite(f, b, c, func(_ *Header, l []execution.Piece) []execution.Piece {
			p := &l[rng.IntN(len(l))]
			p.Data[rng.IntN(len(p.Data))] ^= byte(1 + rng.IntN(255))
			return l
		}))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := read(resum(b), c)
		if err == nil && len(got) != len(want) {
			t.Errorf("a backup with %d pieces was accepted, but the state has %d", len(got), len(want))
		}
	})
}
