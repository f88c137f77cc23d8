package request

import (
	"bytes"
	"strconv"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
)

const spaceVector = "\x07\x00\x00\x00\x02a/\x00\x00\x00\x00\x00\x00\x00\x09\x01\x00\x00\x00\x01m\x00\x00\x00\x01n"

func TestASpaceHasOneEncodingWithinItsLimits(t *testing.T) {
	encode := func(prefix string, quota int, writers ...string) string {
		return string((&Space{prefix, writers, quota, true}).AppendOp(nil))
	}
	if got := encode("a/", 9, "n", "m", "n"); got != spaceVector {
		t.Errorf("got %q, want %q", got, spaceVector)
	}
	var many []string
	for i := range MaxWriters + 1 {
		many = append(many, strconv.Itoa(i))
	}
	long := strings.Repeat("x", maxPrefix)
	if _, err := ParseConfigOp([]byte(encode(long, maxQuota, many[1:]...))); err != nil {
		t.Error(err)
	}
	for _, op := range []string{
		encode(long+"x", 1, "n"), encode("\xff", 1, "n"), encode("", -1, "n"), encode("", 1, many...), encode("", 1, ""),
		encode("", 1, "admin"), encode("", 1, "n/1"), spaceVector[:16], spaceVector + "\x00", "\x08",
	} {
		if _, err := ParseConfigOp([]byte(op)); err == nil {
			t.Errorf("%q was accepted", op)
		}
	}
}

func TestThePrefixForRescuesHidesNoOperationOfVersion3(t *testing.T) {
	narrow := Grant{Name: "n", Key: Key(crypto.DevelopmentSigner(crypto.ClusterID{}, 0).Public()), IDs: 1}
	narrow.Rights = RightQuery
	for _, op := range [][]byte{Rescue([]byte(spaceVector)), Rescue(narrow.AppendOp(nil))} {
		g, _ := ParseGroup((&Group{Client: AdminClient, Requests: []Request{{Kind: KindConfig, Op: op}}}).Append(nil))
		if _, err := ParseConfigOp(op); err != nil || !NeedsRules3(g) {
			t.Errorf("%q was not recognised (%v)", op, err)
		}
	}
}

func FuzzParseSpace(f *testing.F) {
	f.Add([]byte(spaceVector))
	f.Fuzz(func(t *testing.T, op []byte) {
		if s, err := ParseSpace(op); err == nil && !bytes.Equal(s.AppendOp(nil), op) {
			t.Errorf("%q is a second encoding of %+v", op, s)
		}
	})
}
