package idempotency

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

func TestAKeyMayBeQuotedOrBare(t *testing.T) {
	for value, want := range map[string]string{
		`invoice-481`:                           "invoice-481",
		`"invoice-481"`:                         "invoice-481",
		` "invoice 481" `:                       "invoice 481",
		`"a\"b\\c"`:                             `a"b\c`,
		`"a";v=1`:                               "a",
		`a"b`:                                   `a"b`,
		`Zürich`:                                "Zürich",
		`"` + strings.Repeat("k", MaxKey) + `"`: strings.Repeat("k", MaxKey),
	} {
		if got, err := ParseField(value); got != want || err != nil {
			t.Errorf("ParseField(%q) = %q, %v, want %q", value, got, err, want)
		}
	}
}

func TestAMalformedKeyIsRefusedWithTheReason(t *testing.T) {
	for value, want := range map[string]string{
		``:                            "is empty",
		`""`:                          "is empty",
		`"a`:                          "closing quote",
		`"a", "b"`:                    "one string",
		`"a\n"`:                       "one string",
		"a\x00":                       "control characters",
		"\xff":                        "UTF-8",
		strings.Repeat("k", MaxKey+1): "has 256 bytes, but the limit is 255",
	} {
		if _, err := ParseField(value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseField(%q) = %v, want an error with %q", value, err, want)
		}
	}
}

func TestTheSignatureCoversTheKey(t *testing.T) {
	signed := func(h Header) []byte {
		r := request.Request{Kind: request.KindOperation, Op: []byte("pay"), Key: h.Bytes()}
		g := request.Group{Client: "c", Requests: []request.Request{r}}
		view, err := request.ParseGroup(g.Append(nil))
		if err != nil {
			t.Fatal(err)
		}

		cursor := view.Cursor()
		if cursor.Next(&r); r.Kind != request.KindOperation || string(r.Op) != "pay" || HeaderOf(&r) != h {
			t.Errorf("the request was decoded as %+v", r)
		}
		return view.Signed()
	}

	first := signed(Header{Key: DigestOf("a"), Since: 1})
	for _, other := range []Header{{Key: DigestOf("b"), Since: 1}, {Key: DigestOf("a"), Since: 2}} {
		if bytes.Equal(first, signed(other)) {
			t.Errorf("the header %v is signed like the first", other)
		}
	}
}

func TestAnAttemptWithoutAWholeKeyIsMalformed(t *testing.T) {
	short := request.Request{Kind: request.KindKeyed, Op: make([]byte, request.KeySize-1)}
	g := request.Group{Client: "c", Requests: []request.Request{short}}
	if _, err := request.ParseGroup(g.Append(nil)); err == nil {
		t.Error("the group was accepted")
	}
}

func sampleRecord() *Record {
	return &Record{
		Op: DigestOfOp([]byte("pay")), Client: "web/7", Result: request.Result{N: 300, Number: 5, Status: request.StatusOK},
	}
}

func sampleVerdict(result string) Verdict {
	first := sampleRecord()
	first.KeepWithBeginning(crypto.ClusterID{}, []byte(result))
	return Verdict{Code: Repeated, First: first}
}

func TestVerdictsNeverChange(t *testing.T) {
	const want = "01" + "9350872d712a127c494d7dc35e46b0bc" + "ac02" + "05" + "057765622f37" + "044f4b"
	if got := hex.EncodeToString(sampleVerdict("OK").Bytes()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTheEncodingsOfALongResultNeverChange(t *testing.T) {
	result := []byte("ERROR the account north/anna has only 0 available")
	digest := crypto.ClusterID{}.ValueDigest(result)
	identity := "9350872d712a127c494d7dc35e46b0bc" + "ac02" + "05" + "057765622f37"
	tombstone := "63" + hex.EncodeToString(digest[:])
	beginning := hex.EncodeToString([]byte("ERROR the account north/anna has only 0 "))

	seven := sampleRecord()
	seven.Keep(crypto.ClusterID{}, result)
	eight := sampleRecord()
	eight.KeepWithBeginning(crypto.ClusterID{}, result)

	for name, c := range map[string]struct {
		got  []byte
		want string
	}{
		"stored under version 7": {seven.Append(nil), identity + tombstone},
		"sent under version 7":   {seven.Bytes(), identity + tombstone},
		"stored under version 8": {eight.Append(nil), identity + "51" + beginning + tombstone},
		// The clients of release 0.8 read as far as the end of the tombstone.
		"sent under version 8": {eight.Bytes(), identity + tombstone + beginning},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestRecordsOfBothVersionsCanShareAPage(t *testing.T) {
	var page []byte
	var records []*Record
	for _, size := range []int{1, MaxKept, MaxKept + 1, 63, 64, 1 << 20} {
		result := bytes.Repeat([]byte("x"), size)
		seven := sampleRecord()
		seven.Keep(crypto.ClusterID{}, result)
		eight := sampleRecord()
		eight.KeepWithBeginning(crypto.ClusterID{}, result)

		if extra := len(eight.Append(nil)) - len(seven.Append(nil)); extra > MaxBeginning {
			t.Errorf("the beginning of %d bytes takes %d bytes", size, extra)
		}
		page = eight.Append(seven.Append(page))
		records = append(records, seven, eight)
	}

	for _, want := range records {
		var got *Record
		if got, page = CutRecord(page); !reflect.DeepEqual(got, want) {
			t.Fatalf("stored %+v, but read %+v", want, got)
		}
		if got := ParseRecord(want.Bytes()); !reflect.DeepEqual(got, want) {
			t.Errorf("sent %+v, but received %+v", want, got)
		}
	}
}

func FuzzVerdictOf(f *testing.F) {
	f.Add(sampleVerdict("OK").Bytes())
	f.Add(sampleVerdict(strings.Repeat("long", MaxKept)).Bytes())
	f.Add(Verdict{Code: Full}.Bytes())

	f.Fuzz(func(t *testing.T, value []byte) {
		v := VerdictOf(&request.Result{Status: request.StatusRejected, Value: value})
		again := VerdictOf(&request.Result{Status: request.StatusRejected, Value: v.Bytes()})
		if !reflect.DeepEqual(v, again) {
			t.Errorf("%+v became %+v", v, again)
		}
		if VerdictOf(&request.Result{Status: request.StatusOK, Value: value}).Code != 0 {
			t.Error("an application's result passes for a verdict")
		}
	})
}
