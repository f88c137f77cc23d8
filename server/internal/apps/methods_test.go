package apps_test

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/server/internal/apps"
	sm "github.com/pbft-go/pbft/server/statemachine"
)

type plain struct{}

func (plain) Apply(*sm.Batch, sm.State, *sm.Results) {}

// Each of these types has one optional method with the right signature, on a pointer receiver.
type (
	restorer   struct{ plain }
	reader     struct{ plain }
	pastReader struct{ plain }
	versioned  struct{ plain }
)

func (*restorer) Restored(uint64, sm.State) error                         { return nil }
func (*reader) Read([]byte, sm.View, []byte) ([]byte, bool)               { return nil, false }
func (*pastReader) ReadAt(uint64, []byte, sm.View, []byte) ([]byte, bool) { return nil, false }
func (*versioned) MaxVersion() uint64                                     { return 1 }

// Each of these types has one optional method with the wrong signature.
type (
	restoredWithoutError  struct{ plain }
	restoredWithoutState  struct{ plain }
	readOfState           struct{ plain }
	readOfString          struct{ plain }
	readWithoutState      struct{ plain }
	readAtWithoutBatch    struct{ plain }
	maxVersionOfWrongType struct{ plain }
)

func (restoredWithoutError) Restored(uint64, sm.State)                   {}
func (*restoredWithoutState) Restored() error                            { return nil }
func (readOfState) Read([]byte, sm.State, []byte) ([]byte, bool)         { return nil, false }
func (readOfString) Read(string, sm.View) string                         { return "" }
func (readWithoutState) Read([]byte) ([]byte, bool)                      { return nil, false }
func (readAtWithoutBatch) ReadAt([]byte, sm.View, []byte) ([]byte, bool) { return nil, false }
func (maxVersionOfWrongType) MaxVersion() int                            { return 1 }

func TestAMethodThatAReplicaCannotCallIsRefused(t *testing.T) {
	const (
		restored = "func(uint64, statemachine.State) error"
		read     = "func([]byte, statemachine.View, []byte) ([]byte, bool)"
		readAt   = "func(uint64, []byte, statemachine.View, []byte) ([]byte, bool)"
	)
	for _, c := range []struct {
		app  sm.StateMachine
		want []string
	}{
		{restoredWithoutError{}, []string{
			"apps_test.restoredWithoutError", "Restored of type func(uint64, statemachine.State),", "needs " + restored,
		}},
		{&restoredWithoutState{}, []string{"*apps_test.restoredWithoutState", "Restored of type func() error", restored}},
		{restoredWithoutState{}, []string{"Restored of type func() error", restored}},
		{readOfState{}, []string{"Read of type func([]byte, statemachine.State,", read}},
		{readOfString{}, []string{"Read of type func(string,", read}},
		{readWithoutState{}, []string{"Read of type func([]byte) (", read}},
		{readAtWithoutBatch{}, []string{"ReadAt of type " + read, readAt}},
		{maxVersionOfWrongType{}, []string{"MaxVersion of type func() int", "needs func() uint64"}},
		{restorer{}, []string{"method Restored,", restored, "pass a *apps_test.restorer"}},
		{reader{}, []string{"method Read,", read, "pass a *apps_test.reader"}},
		{pastReader{}, []string{"method ReadAt,", readAt, "pass a *apps_test.pastReader"}},
		{versioned{}, []string{"method MaxVersion,", "pass a *apps_test.versioned"}},
		{struct{ restorer }{}, []string{"method Restored,", "pointer receiver"}},
	} {
		err := apps.CheckMethods(c.app)
		for _, want := range c.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%T: got %v, want an error that contains %q", c.app, err, want)
			}
		}
	}
}

type withHelper struct{ plain }

func (withHelper) Read(key string) ([]byte, error) { return nil, nil }

func TestCorrectAndUnrelatedMethodsAreAccepted(t *testing.T) {
	type withFile struct {
		plain
		*os.File
	}
	type withReader struct {
		plain
		io.Reader
	}
	type withBuffer struct {
		plain
		bytes.Buffer
	}
	type hiding struct {
		readWithoutState
		Read struct{}
	}
	accepted := []sm.StateMachine{
		nil, plain{}, &restorer{}, &reader{}, &pastReader{}, &versioned{}, struct{ *restorer }{},
		withFile{}, withReader{}, withBuffer{}, withHelper{}, hiding{},
	}
	for _, app := range apps.Builtin {
		accepted = append(accepted, app.New())
	}
	for _, app := range accepted {
		if err := apps.CheckMethods(app); err != nil {
			t.Errorf("%T is refused: %v", app, err)
		}
	}
}
