package door

import (
	"errors"
	"testing"

	"google.golang.org/grpc"
)

// A willingStream always has a message, and takes any.
type willingStream struct{ grpc.ServerStream }

func (willingStream) RecvMsg(any) error { return nil }
func (willingStream) SendMsg(any) error { return nil }

// A handler need not look at its context before it serves a request, or sends what it already has.
func TestAStreamCarriesNothingOnceItsPassHasLapsed(t *testing.T) {
	s := certifiedStream{ServerStream: willingStream{}, pass: newPass(nil, nil)}
	must(0, errors.Join(s.RecvMsg(nil), s.SendMsg(nil)))(t)

	s.pass.lapse(errLapsed)
	if received, sent := s.RecvMsg(nil), s.SendMsg(nil); !errors.Is(received, errLapsed) || !errors.Is(sent, errLapsed) {
		t.Errorf("receiving gave %v and sending %v, want both refused", received, sent)
	}
}
