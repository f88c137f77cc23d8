package transport

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// checkRelease refuses an identified peer whose release is too old. Such a peer would take some of this replica's
// messages for faults. It is recognised by a missing feature, because a version's name says little about a build.
//
// The check precedes those of the epoch and the configuration, so nothing else in the hello has any effect. A faulty
// peer that poses as an old one therefore achieves no more than by staying silent.
func (t *Transport) checkRelease(h *pbftv1.Hello) error {
	if h.GetDates() {
		return nil
	}
	return tooOldError{old: message.ReplicaID(h.GetIndex()), own: t.self}
}

// understands reports whether a message can be sent to the peer. The previous release would take a question with a
// subject that it lacks for a fault.
func (p *peer) understands(m message.Message) bool {
	q, isQuestion := m.(*message.FetchSignature)
	return !isQuestion || pbftv1.Subject(q.Subject) != pbftv1.Subject_SUBJECT_WRITES || p.searches.Load()
}

// A tooOldError appears in the logs of both replicas, so its text names them instead of saying "this one".
type tooOldError struct{ old, own message.ReplicaID }

func (e tooOldError) Error() string { return e.GRPCStatus().Message() }

// GRPCStatus is what an old peer gets if it has dialled.
func (e tooOldError) GRPCStatus() *status.Status {
	return status.Newf(codes.FailedPrecondition, "the release of replica %d is too old for replica %d: upgrade "+
		"all replicas to %s first, or stop them all and start the new ones (docs/upgrade.md)",
		e.old, e.own, protocol.PreviousRelease)
}
