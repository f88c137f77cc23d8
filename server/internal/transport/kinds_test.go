package transport

import (
	"slices"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// The kinds come from the proto file, so that a new one cannot be overlooked.
func TestEveryKindIsRecognisedBesideAnotherField(t *testing.T) {
	unknown := field(1000, nil)
	fields := new(pbftv1.PeerMessage).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		name := fields.Get(i).Name()
		number := fields.Get(i).Number()
		known := field(number, nil)

		if kind, _, err := kindOf(slices.Concat(unknown, known, unknown)); err != nil || kind != int(number) {
			t.Errorf("%s between unknown fields: got kind %d and error %v, want kind %d", name, kind, err, number)
		}
		if _, _, err := kindOf(slices.Concat(known, field(kindPrepare, nil))); err == nil {
			t.Errorf("%s was accepted in one message with a prepare", name)
		}
	}
}
