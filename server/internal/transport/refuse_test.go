package transport

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// frameOfFields returns a frame that holds one PeerMessage with the given encoding.
func frameOfFields(peerMessage []byte) []byte {
	inner := protowire.AppendVarint(protowire.AppendTag(nil, fieldFrameEpoch, protowire.VarintType), testEpoch)
	inner = protowire.AppendBytes(protowire.AppendTag(inner, fieldFrameMessages, protowire.BytesType), peerMessage)
	return protowire.AppendBytes(protowire.AppendTag(nil, fieldOuterFrame, protowire.BytesType), inner)
}

// frameOfGenerated returns a frame that holds w. It is for messages that the types of package message cannot represent.
func frameOfGenerated(t *testing.T, w *pbftv1.PeerMessage) []byte {
	t.Helper()
	b, err := proto.Marshal(w)
	if err != nil {
		t.Fatal(err)
	}
	return frameOfFields(b)
}

// changed applies change to the generated form of m, and returns the result as a frame.
func changed[W any](t *testing.T, m message.Message, change func(W)) []byte {
	t.Helper()
	w := proto.CloneOf(generatedForm(m))
	r := w.ProtoReflect()
	field := r.WhichOneof(r.Descriptor().Oneofs().Get(0))
	change(r.Mutable(field).Message().Interface().(W))
	return frameOfGenerated(t, w)
}

// delivered returns msgs without the placeholders for invalid proposals.
func delivered(msgs []message.Message) (out []message.Message) {
	for _, m := range msgs {
		if p, ok := m.(*message.PrePrepare); !ok || p.Batch != nil {
			out = append(out, m)
		}
	}
	return out
}

// rejectionOf decodes a frame with one bad message, and returns why the message was refused. It checks that the
// message is not delivered and that the stream continues.
func rejectionOf(t *testing.T, frame []byte) *rejection {
	t.Helper()
	d, refused := testDecoder()
	msgs, err := d.frame(frame)
	if err != nil || len(delivered(msgs)) > 0 || len(*refused) != 1 {
		t.Fatalf("got messages %v, error %v and refusals %v; want only one refusal", msgs, err, *refused)
	}
	return &rejection{reasonOf((*refused)[0]), (*refused)[0]}
}

func TestDecoderRefusesBadFields(t *testing.T) {
	batch := testBatch(5, "put k v")
	checkpoint := testCheckpoint(1)
	status := &message.Status{Status: message.Normal}
	short := make([]byte, 31)
	for want, frame := range map[string][]byte{
		"malformed: a vote has a digest of 31 bytes": changed(t, &message.Prepare{},
			func(w *pbftv1.Prepare) { w.Digest = short }),
		"malformed: a vote has a digest of 0 bytes": changed(t, &message.Commit{},
			func(w *pbftv1.Commit) { w.Digest = nil }),
		"malformed: a batch has 0 headers": changed(t, &message.PrePrepare{Batch: batch}, func(w *pbftv1.PrePrepare) {
			w.Header = nil
		}),
		"malformed: header: groups_root has 31 bytes": changed(t, &message.Body{Batch: batch}, func(w *pbftv1.Body) {
			w.Header.GroupsRoot = short
		}),
		"bad_batch: batch 5 has 2 requests, but its header says 3": changed(t, &message.PrePrepare{Batch: batch},
			func(w *pbftv1.PrePrepare) {
				w.Header.Count++
			}),
		"bad_batch: batch 5: the header says": changed(t, &message.Body{Batch: batch}, func(w *pbftv1.Body) {
			w.Body = w.GetBody()[1:]
		}),
		"bad_batch: batch 5: the groups hash to": changed(t, &message.PrePrepare{Batch: batch}, func(w *pbftv1.PrePrepare) {
			w.Header.GroupsRoot = make([]byte, 32)
		}),
		"bad_group: relay: group": changed(t, &message.Relay{Group: testGroup("c", "")}, func(w *pbftv1.Relay) {
			w.Group = w.GetGroup()[1:]
		}),
		"bad_group: relay: client id \"admin\"": changed(t, &message.Relay{Group: testGroup("c", "")}, func(w *pbftv1.Relay) {
			g := testGroup("admin", "")
			w.Group = g.Raw
		}),
		"malformed: digest has 31 bytes":    changed(t, &checkpoint, func(w *pbftv1.Checkpoint) { w.Digest = short }),
		"malformed: signature has 31 bytes": changed(t, &checkpoint, func(w *pbftv1.Checkpoint) { w.Signature = short }),
		"malformed: replica is 64":          changed(t, &checkpoint, func(w *pbftv1.Checkpoint) { w.Replica = 64 }),
		"bad_signature: checkpoint 129":     changed(t, &checkpoint, func(w *pbftv1.Checkpoint) { w.N++ }),
		"bad_signature: certificate 128 has 2 v": changed(t, &message.StableCertificate{Certificate: testCertificate()},
			func(w *pbftv1.Certificate) { w.Votes = w.GetVotes()[1:] }),
		"bad_signature: certificate: checkp": changed(t, &message.StableCertificate{Certificate: testCertificate()},
			func(w *pbftv1.Certificate) {
				w.Votes[2].Signature[5] ^= 1
			}),
		"bad_signature: view change to 7": changed(t, testViewChange(), func(w *pbftv1.ViewChange) {
			w.NewView++
		}),
		"bad_signature: new view 7": changed(t, testNewView(),
			func(w *pbftv1.NewView) { w.View++ }),
		"malformed: status is 0, but must be between 1 and 5": changed(t, status, func(w *pbftv1.Status) { w.Status = 0 }),
		"malformed: status is 6, but must be between 1 and 5": changed(t, status, func(w *pbftv1.Status) { w.Status = 6 }),
		"too_large: accepted: 65 exceeds the limit of 64": changed(t, status, func(w *pbftv1.Status) {
			w.Accepted = make([]uint64, 65)
		}),
		"malformed: highest_vote: digest has 0 bytes": changed(t, status, func(w *pbftv1.Status) {
			w.HighestVote = &pbftv1.PQEntry{N: 1}
		}),
		"too_large: digests: 65 exceeds the limit of 64": changed(t, &message.FetchBody{}, func(w *pbftv1.FetchBody) {
			for range message.MaxFetch + 1 {
				w.Digests = append(w.Digests, make([]byte, 32))
			}
		}),
		"too_large: entries: 1025 exceeds the limit of 1024": changed(t, &message.Committed{}, func(w *pbftv1.Committed) {
			for range message.MaxCommitted + 1 {
				w.Entries = append(w.Entries, &pbftv1.CommittedEntry{Digest: make([]byte, 32)})
			}
		}),
		"too_large: votes: 65 exceeds the limit of 64": changed(t, &message.StableCertificate{}, func(w *pbftv1.Certificate) {
			w.Votes = make([]*pbftv1.Checkpoint, 65)
			for i := range w.Votes {
				w.Votes[i] = &pbftv1.Checkpoint{}
			}
		}),
		"too_large: view_changes: 65 exceeds the limit of 64": changed(t, testNewView(), func(w *pbftv1.NewView) {
			w.ViewChanges = make([]*pbftv1.ViewChangeRef, 65)
			for i := range w.ViewChanges {
				w.ViewChanges[i] = &pbftv1.ViewChangeRef{}
			}
		}),
		"malformed: a query for committed batches has the invalid range 6 to 5": changed(t, &message.FetchCommitted{To: 5},
			func(w *pbftv1.FetchCommitted) { w.From = 6 }),
		"malformed: the client id is 0 bytes": frameOf(testEpoch, &message.FetchReply{Number: 1}),
		"malformed: the client id is 65 bytes": frameOf(testEpoch, &message.FetchReply{
			Client: strings.Repeat("c", 65),
		}),
		"malformed: request number 9007199254740992 of client \"c\"": frameOf(testEpoch, &message.FetchReply{
			Client: "c", Number: 1 << 53,
		}),
		"malformed: reply: status is 5, but must be between 1 and 4": frameOf(testEpoch, &message.Reply{
			Client: "c", Replica: 3, Result: request.Result{Status: 5},
		}),
		"malformed: a reply has a signature of 31 bytes": changed(t,
			&message.Reply{Client: "c", Replica: 3, Result: request.Result{Status: 1}}, func(w *pbftv1.Reply) {
				w.Signature = short
			}),
		"wrong_sender: a reply in the name of replica 2 came from replica 3": frameOf(testEpoch, &message.Reply{
			Client: "c", Replica: 2, Result: request.Result{Status: 1},
		}),
		"malformed: client is not valid UTF-8": frameOfFields(field(17, field(1, []byte("\xff")))),
		"malformed: a message has no kind":     frameOfFields(nil),
		"malformed: a message has both kind 2 and kind 3": frameOfFields(append(field(kindPrepare, nil),
			field(kindCommit, nil)...)),
		"malformed: malformed protobuf": frameOfFields([]byte{2<<3 | 2, 9}),
		"malformed: a batch has 2 headers": frameOfFields(field(kindBody,
			append(field(1, nil), field(1, nil)...))),
		"malformed: digest has 1 bytes": frameOfGenerated(t, &pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_FetchManifest{FetchManifest: &pbftv1.FetchManifest{Digest: []byte{1}}},
		}),
		"malformed: component is 0": frameOfGenerated(t, &pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_FetchPieces{FetchPieces: &pbftv1.FetchPieces{N: 1}},
		}),
		"malformed: no indexes": frameOf(testEpoch, &message.FetchPieces{
			N: 1, Component: message.Clients,
		}),
		"not_supported: this release does not support messages of kind 36": frameOfFields(field(36, nil)),
		"wrong_epoch: the frame belongs to epoch 6, but this replica is in epoch 7": frameOf(testEpoch-1,
			&message.Prepare{}, &message.Prepare{}),
	} {
		r := rejectionOf(t, frame)
		if got := fmt.Sprintf("%s: %v", r.reason, r.err); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// field encodes a length-delimited field.
func field(num protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, num, protowire.BytesType), v)
}

// A message that is larger than its kind allows is not decoded.
func TestMessagesAboveTheSizeOfTheirKindAreRefused(t *testing.T) {
	for kind := range kindLast {
		kind++
		limit := maxSize(kind, testLimits)
		frame := frameOfFields(field(protowire.Number(kind), make([]byte, limit+1)))
		if r := rejectionOf(t, frame); r.reason != TooLarge ||
			!strings.Contains(r.err.Error(), fmt.Sprintf("the limit of %d", limit)) {
			t.Errorf("kind %d: got %v: %v; want too_large and the limit", kind, r.reason, r.err)
		}
	}
	for _, m := range append(everyMessage(), largestMessages()...) {
		b := frameOf(0, m)
		inner, err := outerFrame(b)
		if err != nil {
			t.Fatal(err)
		}
		f := protobuf.Read(inner)
		f.Next()
		if kind, v, err := kindOf(f.Data()); err != nil || len(v) > maxSize(kind, testLimits) {
			t.Errorf("%T of %d bytes exceeds the limit of %d for its kind: %v", m, len(v), maxSize(kind, testLimits), err)
		}
	}
}

func TestGoodMessagesOfAFrameWithBadOnesAreDelivered(t *testing.T) {
	d, refused := testDecoder()
	msgs, err := d.frame(frameOf(testEpoch, &message.Prepare{N: 1}, &message.FetchReply{}, &message.Prepare{N: 2}))
	if err != nil || len(msgs) != 2 || len(*refused) != 1 {
		t.Errorf("got messages %v, error %v and refusals %v; want two messages and one refusal", msgs, err, *refused)
	}
}

func TestBrokenFramesEndTheStream(t *testing.T) {
	vote := frameOf(testEpoch, &message.Prepare{N: 1})
	epoch := field(fieldOuterFrame, []byte{1 << 3, testEpoch})
	late := field(fieldOuterFrame, append(append([]byte{}, vote[2:]...), 1<<3, testEpoch))
	const cutOff = "malformed protobuf"
	for name, c := range map[string]struct {
		frame []byte
		want  string
	}{
		"empty":                     {nil, "holds 0 frames"},
		"two frames":                {append(append([]byte{}, vote...), epoch...), "holds 2 frames"},
		"cut off":                   {vote[:len(vote)-1], cutOff},
		"second hello":              {frameWith(helloOf(t, 1)), "field 2 is out of place"},
		"late epoch":                {late, "field 1 is out of place"},
		"long varint":               {field(fieldOuterFrame, []byte(strings.Repeat("\xff", 11))), cutOff},
		"field number 0":            {field(fieldOuterFrame, []byte{0, 0}), cutOff},
		"group end without a start": {field(fieldOuterFrame, []byte{5<<3 | 4}), cutOff},
	} {
		b, want := c.frame, c.want
		d, refused := testDecoder()
		msgs, err := d.frame(b)
		wantStatus(t, err, codes.InvalidArgument, want)
		if len(msgs) > 0 || len(*refused) != 1 {
			t.Errorf("%s: got messages %v and refusals %v, want only one refusal", name, msgs, *refused)
		}
	}
}

// Once a refusal disconnects the peer, the rest of its frame is not read.
func TestAFrameIsAbandonedWhenThePeerIsDisconnected(t *testing.T) {
	d, _ := testDecoder()
	stop, calls := errors.New("stop"), 0
	d.refuse = func(error) error { calls++; return stop }
	if _, err := d.frame(frameOf(testEpoch, &message.FetchReply{}, &message.FetchReply{})); !errors.Is(err, stop) ||
		calls != 1 {
		t.Errorf("got error %v after %d refusals, want the ban after the first", err, calls)
	}
}

func TestEveryReasonHasAName(t *testing.T) {
	seen := make(map[string]bool)
	for r := range numReasons + 1 {
		if r.String() == "" || seen[r.String()] {
			t.Errorf("reason %d has the name %q, which is empty or a duplicate", r, r.String())
		}
		seen[r.String()] = true
	}
}

func TestTheCoreHearsThatAProposalWasInvalid(t *testing.T) {
	frame := changed(t, &message.PrePrepare{View: 3, Batch: testBatch(5, "x")}, func(w *pbftv1.PrePrepare) {
		w.Header.Count++
	})
	d, refused := testDecoder()
	msgs, err := d.frame(frame)
	if err != nil || len(*refused) != 1 || len(msgs) != 1 {
		t.Fatalf("got messages %v, error %v and refusals %v; want one message and one refusal", msgs, err, *refused)
	}
	if p, ok := msgs[0].(*message.PrePrepare); !ok || p.View != 3 || p.Batch != nil {
		t.Fatalf("got %+v, want a pre-prepare for view 3 without a batch", msgs[0])
	}
}

// A Status can take as little as six bytes on the wire, but forty times as much in memory.
func TestAFrameWithTooManyMessagesIsRefused(t *testing.T) {
	status := &message.Status{Status: message.Normal}
	for _, c := range []struct{ messages, taken int }{{maxMessages, maxMessages}, {maxMessages + 1, 0}} {
		d, refused := testDecoder()
		msgs, err := d.frame(frameOf(testEpoch, slices.Repeat([]message.Message{status}, c.messages)...))
		if (err != nil) != (c.taken == 0) || len(msgs) != c.taken || len(*refused) > 1 {
			t.Errorf("a frame of %d messages unexpectedly gave %d messages, error %v and refusals %v",
				c.messages, len(msgs), err, *refused)
		}
	}
}
