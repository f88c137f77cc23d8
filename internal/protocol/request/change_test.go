package request

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

func TestAnOperationOfAnAdministratorIsAGrantOrAChange(t *testing.T) {
	change := &Change{From: crypto.Digest{5}, Settings: []byte("settings")}
	if got, err := ParseConfigOp(change.AppendOp(nil)); err != nil || !reflect.DeepEqual(got.Change, change) {
		t.Errorf("ParseConfigOp = %+v, %v; want the original change", got, err)
	}
	g := testGrant()
	if got, err := ParseConfigOp(g.AppendOp(nil)); err != nil || got.Change != nil || got.Grant != g {
		t.Errorf("ParseConfigOp = %+v, %v; want the original grant", got, err)
	}
	for want, op := range map[string][]byte{
		"settings are 0 bytes":     (&Change{}).AppendOp(nil),
		"settings are 32769 bytes": (&Change{Settings: make([]byte, MaxSettings+1)}).AppendOp(nil),
		"change of the":            change.AppendOp(nil)[:20],
	} {
		if _, err := ParseConfigOp(op); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
}

func TestAChangeThatNamesAVersionHasItsOwnOperationCode(t *testing.T) {
	for _, test := range []struct {
		name, value string
		code        byte
	}{{"rules_version", "1", opVersionedChange}, {"state_machine", "rules_version", opChange}} {
		c := Change{Settings: crypto.AppendString(crypto.AppendString(crypto.AppendU32(nil, 1), test.name), test.value)}
		op := c.AppendOp(nil)
		if got, err := ParseConfigOp(op); err != nil || op[0] != test.code ||
			got.Versioned != (test.code == opVersionedChange) {
			t.Errorf("%s: wrong code or decoding: the code is %d, and ParseConfigOp = %+v, %v", test.name, op[0], got, err)
		}
	}
	op := (&Change{Settings: []byte("settings")}).AppendOp(nil)
	op[0] = opVersionedChange
	if _, err := ParseConfigOp(op); err == nil {
		t.Error("opVersionedChange was accepted for settings without a version")
	}
}
