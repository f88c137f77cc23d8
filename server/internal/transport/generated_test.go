package transport

import (
	"fmt"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file converts messages to their generated types, which the tests compare with the package's own codec.

// toWire converts a message to its generated type. Proposals, bodies and votes have a
// hand-written encoder and are not handled here.
func toWire(m message.Message) *pbftv1.PeerMessage {
	switch m := m.(type) {
	case *message.Checkpoint:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Checkpoint{Checkpoint: checkpointToWire(m)}}
	case *message.ViewChange:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_ViewChange{ViewChange: viewChangeToWire(m)}}
	case *message.NewView:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_NewView{NewView: newViewToWire(m)}}
	case *message.Status:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Status{Status: statusToWire(m)}}
	case *message.Relay:
		return &pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_Relay{Relay: &pbftv1.Relay{Group: m.Group.Raw, Watch: m.Watch, Answer: m.Answer}},
		}
	case *message.Reply:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Reply{Reply: replyToWire(m)}}
	case *message.FetchBody:
		f := &pbftv1.FetchBody{}
		for i := range m.Digests {
			f.Digests = append(f.Digests, m.Digests[i][:])
		}
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_FetchBody{FetchBody: f}}
	case *message.FetchViewChange:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_FetchViewChange{
			FetchViewChange: &pbftv1.FetchViewChange{Ref: refToWire(&m.Ref), View: m.View},
		}}
	case *message.FetchCommitted:
		return &pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_FetchCommitted{FetchCommitted: &pbftv1.FetchCommitted{From: m.From, To: m.To}},
		}
	case *message.Committed:
		c := &pbftv1.Committed{}
		for i := range m.Entries {
			c.Entries = append(c.Entries, &pbftv1.CommittedEntry{N: m.Entries[i].N, Digest: m.Entries[i].Digest[:]})
		}
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Committed{Committed: c}}
	case *message.FetchCertificate:
		return &pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_FetchCertificate{FetchCertificate: &pbftv1.FetchCertificate{Epoch: m.Epoch}},
		}
	case *message.StableCertificate:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Certificate{Certificate: certificateToWire(&m.Certificate)}}
	case *message.Subscribe:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Subscribe{
			Subscribe: &pbftv1.Subscribe{Id: m.ID, Client: m.Client, Session: m.Session, Ticket: m.Ticket[:], From: m.From},
		}}
	case *message.Read:
		return &pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_Read{Read: &pbftv1.PeerRead{
				Owner: m.Owner, Id: m.ID, Nonce: m.Nonce, Op: m.Op, Ticket: m.Ticket[:], RollCall: m.RollCall}},
		}
	case *message.Voucher:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Voucher{
			Voucher: &pbftv1.PeerVoucher{Id: m.ID, N: m.N, Epoch: m.Epoch, Digest: m.Digest[:], Mac: m.MAC[:], View: m.View},
		}}
	case *message.FetchSignature:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_FetchSignature{FetchSignature: &pbftv1.FetchSignature{
			Id: m.ID, Subject: pbftv1.Subject(m.Subject), Op: m.Op, Number: m.Number, Nonce: m.Nonce[:], Caller: m.Caller,
			Batch: m.Batch, Index: m.Index,
		}}}
	case *message.Signature:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Signature{
			Signature: &pbftv1.PeerSignature{
				Id: m.ID, N: m.N, TimeUs: m.TimeUS, Signature: m.Bytes[:], ResultDigest: m.Result[:],
			},
		}}
	case *message.FetchHistory:
		x := &pbftv1.FetchHistory{Subject: pbftv1.HistorySubject(m.Subject), First: m.First, Last: m.Last, Offset: m.Offset}
		if x.NoBodies = m.NoBodies; !m.Digest.IsZero() {
			x.Digest = m.Digest[:]
		}
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_FetchHistory{FetchHistory: x}}
	case *message.HistoryAnswer:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_HistoryAnswer{HistoryAnswer: &pbftv1.HistoryAnswer{
			Subject: pbftv1.HistorySubject(m.Subject), Last: m.Last, Offset: m.Offset, Data: m.Data, More: m.More,
		}}}
	case *message.Pace:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Pace{Pace: &pbftv1.Pace{
			View: m.View, Slow: m.Slow, Reach: m.Reach, Ask: m.Ask, Trial: m.Trial,
			Echo: m.Echo, Padding: m.Padding, Sending: m.Sending,
		}}}
	case *message.FetchReply:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_FetchReply{
			FetchReply: &pbftv1.FetchReply{Client: m.Client, Number: m.Number, Session: m.Session},
		}}
	}
	if w := stateToWire(m); w != nil {
		return w
	}
	panic(fmt.Sprintf("transport: %T has no generated type", m))
}

func checkpointToWire(m *message.Checkpoint) *pbftv1.Checkpoint {
	return &pbftv1.Checkpoint{
		Epoch: m.Epoch, Replica: uint32(m.Replica), Incarnation: m.Incarnation,
		N: m.N, Digest: m.Digest[:], Boundary: m.Boundary, Signature: m.Signature[:],
	}
}

func certificateToWire(c *message.Certificate) *pbftv1.Certificate {
	w := &pbftv1.Certificate{}
	for i := range c.Votes {
		w.Votes = append(w.Votes, checkpointToWire(&c.Votes[i]))
	}
	return w
}

func pqToWire(set []message.PQ) (w []*pbftv1.PQEntry) {
	for i := range set {
		w = append(w, &pbftv1.PQEntry{N: set[i].N, Digest: set[i].Digest[:], View: set[i].View})
	}
	return w
}

func viewChangeToWire(m *message.ViewChange) *pbftv1.ViewChange {
	return &pbftv1.ViewChange{
		Epoch: m.Epoch, Replica: uint32(m.Replica), Incarnation: m.Incarnation, NewView: m.NewView, H: m.H,
		Certificate: certificateToWire(&m.Certificate), P: pqToWire(m.P), Q: pqToWire(m.Q), Signature: m.Signature[:],
	}
}

func refToWire(r *message.ViewChangeRef) *pbftv1.ViewChangeRef {
	return &pbftv1.ViewChangeRef{Replica: uint32(r.Replica), Digest: r.Digest[:]}
}

func newViewToWire(m *message.NewView) *pbftv1.NewView {
	w := &pbftv1.NewView{
		Epoch: m.Epoch, Replica: uint32(m.Replica), Incarnation: m.Incarnation, View: m.View,
		DecisionDigest: m.DecisionDigest[:], Signature: m.Signature[:],
	}
	for i := range m.ViewChanges {
		w.ViewChanges = append(w.ViewChanges, refToWire(&m.ViewChanges[i]))
	}
	return w
}

func statusToWire(m *message.Status) *pbftv1.Status {
	w := &pbftv1.Status{
		View: m.View, Status: pbftv1.ReplicaStatus(m.Status), VcView: m.VCView, H: m.H,
		LastExecuted: m.LastExecuted, LastCommitted: m.LastCommitted,
		HasBody: m.HasBody, Prepared: m.Prepared, Committed: m.Committed, Accepted: m.Accepted,
		ViewChanges: m.ViewChanges, HasNewView: m.HasNewView, SeenYou: m.SeenYou,
		HighestViewChange: m.HighestViewChange, WantStatus: m.WantStatus, Probe: m.Probe,
		Stamp: m.Stamp, Echo: m.Echo, WallUs: m.WallUS,
	}
	if m.HighestVote != (message.PQ{}) {
		w.HighestVote = pqToWire([]message.PQ{m.HighestVote})[0]
	}
	return w
}

func replyToWire(m *message.Reply) *pbftv1.Reply {
	r := &m.Result
	w := &pbftv1.Reply{
		View: m.View, N: r.N, Client: m.Client, Session: m.Session, Number: r.Number,
		Status: pbftv1.ReplyStatus(r.Status), Replica: uint32(m.Replica),
	}
	if r.Tombstone {
		w.Outcome = &pbftv1.Reply_Tombstone{Tombstone: &pbftv1.Tombstone{Digest: r.Digest[:], Size: r.Size}}
	} else {
		w.Outcome = &pbftv1.Reply_Result{Result: r.Value}
	}
	return w
}

// stateToWire converts a state transfer message to its generated type. It returns nil for any other message.
func stateToWire(m message.Message) *pbftv1.PeerMessage {
	switch m := m.(type) {
	case *message.FetchManifest:
		return &pbftv1.PeerMessage{
			Message: &pbftv1.PeerMessage_FetchManifest{FetchManifest: &pbftv1.FetchManifest{N: m.N, Digest: m.Digest[:]}},
		}
	case *message.Manifest:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Manifest{Manifest: manifestToWire(m)}}
	case *message.FetchNodes:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_FetchNodes{FetchNodes: &pbftv1.FetchNodes{
			N: m.N, Component: pbftv1.Component(m.Component), Level: m.Level, Indexes: m.Indexes, Prints: m.Prints,
		}}}
	case *message.Nodes:
		w := &pbftv1.Nodes{
			N: m.N, Component: pbftv1.Component(m.Component), Level: m.Level, First: m.First, Same: m.Same, Indexes: m.Indexes,
		}
		for i := range m.Digests {
			w.Digests = append(w.Digests, m.Digests[i][:])
		}
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Nodes{Nodes: w}}
	case *message.FetchPieces:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_FetchPieces{FetchPieces: &pbftv1.FetchPieces{
			N: m.N, Component: pbftv1.Component(m.Component), Indexes: m.Indexes, Offset: m.Offset, Prints: m.Prints,
			Since: m.Since,
		}}}
	case *message.Piece:
		return &pbftv1.PeerMessage{Message: &pbftv1.PeerMessage_Piece{Piece: &pbftv1.Piece{
			N: m.N, Component: pbftv1.Component(m.Component), Index: m.Index, Offset: m.Offset, Size: m.Size, Data: m.Data,
			Difference: m.Difference,
		}}}
	}
	return nil
}

func manifestToWire(m *message.Manifest) *pbftv1.Manifest {
	s := &m.State
	w := &pbftv1.Manifest{
		Epoch: s.Epoch, N: s.N, AppRoot: s.AppRoot[:], ClientsRoot: s.ClientsRoot[:], HistoryRoot: s.HistoryRoot[:],
		HistorySize: s.HistorySize, LastTimeUs: s.LastTimeUS, ConfigDigest: s.ConfigDigest[:], Differences: m.Differences,
	}
	if !s.NextConfigDigest.IsZero() {
		w.NextConfigDigest = s.NextConfigDigest[:]
	}
	return w
}
