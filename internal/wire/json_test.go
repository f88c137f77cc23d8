package wire

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/wrapperspb"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func decode(body string, m proto.Message) error {
	return Marshaler{}.NewDecoder(strings.NewReader(body)).Decode(m)
}

func TestJSONIsReadAsWritten(t *testing.T) {
	for _, c := range []struct {
		body string
		want proto.Message
	}{
		{
			` { "id" : [ 1 , 18446744073709551615 ],
			"client_url":"http://localhost:1/reply","timestamp":1700000000.5,"data":"ü\ud83d\ude00\\ud800\n"} `,
			&pbftv1.OrderRequest{
				Id: []uint64{1, math.MaxUint64}, ClientUrl: new("http://localhost:1/reply"),
				Timestamp: new(1700000000.5), Data: new("ü😀\\ud800\n"),
			},
		},
		{`{"timestamp":17e8,"id":[]}`, &pbftv1.OrderRequest{Timestamp: new(17e8)}},
		{`{"data":"","timestamp":0}`, &pbftv1.OrderRequest{Data: new(""), Timestamp: new(0.0)}},
		{`{}`, &pbftv1.OrderRequest{}},
		{
			`{"client":"c","session":9223372036854775808,"kind":"REQUEST_KIND_READ","op":"+/8=","signature":""}`,
			&pbftv1.SubmitRequest{Client: "c", Session: 1 << 63, Kind: pbftv1.RequestKind_REQUEST_KIND_READ,
				Op: []byte{0xfb, 0xff}},
		},
		{
			`{"type":"reply","proposal":{"id":[1,7]},"index":4294967295}`,
			&pbftv1.ReplyRequest{Type: "reply", Proposal: &pbftv1.Proposal{Id: []uint64{1, 7}}, Index: math.MaxUint32},
		},
		{
			`{"info":{"normal":true},"blocks":[{"results":[{"tombstone":{"size":1}},{"result":"AA=="}]},{}]}`,
			&pbftv1.SessionResponse{
				Info: &pbftv1.ServerInfo{Normal: true},
				Blocks: []*pbftv1.BlockReply{{Results: []*pbftv1.Result{
					{Outcome: &pbftv1.Result_Tombstone{Tombstone: &pbftv1.Tombstone{Size: 1}}},
					{Outcome: &pbftv1.Result_Result{Result: []byte{0}}},
				}}, {}},
			},
		},
		{`{"wall_us":-9223372036854775808}`, &pbftv1.Header{WallUs: math.MinInt64}},
		{`{"value":-0.25}`, wrapperspb.Double(-0.25)},
	} {
		got := c.want.ProtoReflect().New().Interface()
		if err := decode(c.body, got); err != nil || !proto.Equal(got, c.want) {
			t.Errorf("%s:\n got %v, %v\nwant %v", c.body, got, err, c.want)
		}
	}
}

// Other programs write the same message in different ways, and all of them must be accepted.
func TestJSONIsReadInEverySpelling(t *testing.T) {
	submit := &pbftv1.SubmitRequest{
		Client: "c", Session: 1 << 60, Number: 7, Kind: pbftv1.RequestKind_REQUEST_KIND_OPERATION,
		Op: []byte{0xfb, 0xff}, ClientTime: new(1.5), ReplyUrl: "http://localhost:1/",
	}
	for _, o := range []protojson.MarshalOptions{{}, {EmitUnpopulated: true}, {UseEnumNumbers: true},
		{UseProtoNames: true, Multiline: true}} {
		for _, want := range []proto.Message{submit, &pbftv1.SubmitRequest{}} {
			b, err := o.Marshal(want)
			if err != nil {
				t.Fatal(err)
			}
			got := new(pbftv1.SubmitRequest)
			if err := decode(string(b), got); err != nil || !proto.Equal(got, want) {
				t.Errorf("%s:\n got %v, %v", b, got, err)
			}
		}
	}
	for _, c := range []struct {
		body string
		want proto.Message
	}{
		{"\xef\xbb\xbf{\"id\":[1]}", &pbftv1.OrderRequest{Id: []uint64{1}}},
		{`{"id":["1",2.0,3e3,"4E0",5.50e+1]}`, &pbftv1.OrderRequest{Id: []uint64{1, 2, 3000, 4, 55}}},
		{`{"id":null,"data":null,"timestamp":"1"}`, &pbftv1.OrderRequest{Timestamp: new(1.0)}},
		{`{"wall_us":"-9223372036854775808"}`, &pbftv1.Header{WallUs: math.MinInt64}},
		{`{"wall_us":-1e3}`, &pbftv1.Header{WallUs: -1000}},
		{`{"op":"-_8="}`, &pbftv1.SubmitRequest{Op: []byte{0xfb, 0xff}}},
		{`{"op":"-_8"}`, &pbftv1.SubmitRequest{Op: []byte{0xfb, 0xff}}},
		{`{"op":"+/8"}`, &pbftv1.SubmitRequest{Op: []byte{0xfb, 0xff}}},
		{`{"op":"+/\r\n8=\n"}`, &pbftv1.SubmitRequest{Op: []byte{0xfb, 0xff}}},
		{`{"result":null,"tombstone":{}}`, &pbftv1.Result{Outcome: &pbftv1.Result_Tombstone{Tombstone: &pbftv1.Tombstone{}}}},
		{`{"tombstone":{},"result":null}`, &pbftv1.Result{Outcome: &pbftv1.Result_Tombstone{Tombstone: &pbftv1.Tombstone{}}}},
	} {
		got := c.want.ProtoReflect().New().Interface()
		if err := decode(c.body, got); err != nil || !proto.Equal(got, c.want) {
			t.Errorf("%s:\n got %v, %v\nwant %v", c.body, got, err, c.want)
		}
	}
}

func TestJSONReplacesTheMessage(t *testing.T) {
	m := &pbftv1.OrderRequest{Id: []uint64{1}, Data: new("old")}
	if err := (Marshaler{}).Unmarshal([]byte(`{"id":[2]}`), m); err != nil ||
		!proto.Equal(m, &pbftv1.OrderRequest{Id: []uint64{2}}) {
		t.Errorf("got %v, %v; want only the id [2]", m, err)
	}
}

func TestJSONRefusesWhatDoesNotFit(t *testing.T) {
	const (
		order  = "order"
		submit = "submit"
		reply  = "reply"
		header = "header"
		kinds  = "REQUEST_KIND_UNSPECIFIED, REQUEST_KIND_OPERATION, REQUEST_KIND_READ, " +
			"REQUEST_KIND_CONFIG, REQUEST_KIND_REJOIN, REQUEST_KIND_KEYED"
		unknown = ": unknown field; the valid fields are " +
			"id, client_url, timestamp, data, session, since, idempotency_key, prove"
		u64 = "must be a whole number from 0 to 18446744073709551615, got "
	)
	messages := map[string]func() proto.Message{
		order:  func() proto.Message { return new(pbftv1.OrderRequest) },
		submit: func() proto.Message { return new(pbftv1.SubmitRequest) },
		reply:  func() proto.Message { return new(pbftv1.ReplyRequest) },
		header: func() proto.Message { return new(pbftv1.Header) },
	}
	for _, c := range []struct{ message, body, want string }{
		// the body as a whole
		{order, "", "body: empty, but must be a JSON object"},
		{order, " \n", "body: empty, but must be a JSON object"},
		{order, "null", "body: must be an object, got null"},
		{order, "[]", "body: must be an object, got a list"},
		{order, `"x"`, `body: must be an object, got string "x"`},
		{order, "7", "body: must be an object, got number 7"},
		{order, "true", "body: must be an object, got true"},
		{order, "{", "body: the JSON ends early, after 1 bytes"},
		{order, `{"id"`, "id: the JSON ends early, after 5 bytes"},
		{order, `{"id":[1,2]`, "body: the JSON ends early, after 11 bytes"},
		{order, `{"data":"x`, "data: the JSON ends early, after 10 bytes"},
		{order, `{}{}`, "body: unexpected data after the JSON object"},
		{order, `{} x`, "body: unexpected data after the JSON object"},
		{order, "hello", "body: malformed JSON after byte 0"},
		{order, "\xff\xfe{\x00}\x00", "body: in UTF-16 or UTF-32, but must be in UTF-8"},
		{order, "\x00{\x00}", "body: in UTF-16 or UTF-32, but must be in UTF-8"},
		{order, "\x1f\x8b\x08\x00", "body: compressed with gzip, which requires the header Content-Encoding: gzip"},
		{order, "%7B%22id%22%3A1%7D",
			"body: percent-encoded like a form: send it unencoded, with curl --data instead of --data-urlencode"},
		{order, `{id:[1]}`, "body: malformed JSON after byte 1"},
		{order, `{"id":[1,]}`, "id[1]: malformed JSON after byte 8"},
		{order, `{"data":"x",}`, "body: malformed JSON after byte 11"},
		{order, `{"data":'x'}`, "data: malformed JSON after byte 7"},
		{order, `{"id":` + strings.Repeat("[", 100_000), "id[0]: " + u64 + "a list"},
		{order, strings.Repeat(`{"id":`, 100_000), "id: must be a list, got an object"},
		// fields
		{order, `{"idd":1}`, "idd" + unknown},
		{order, `{"a\nb":1}`, `"a\nb"` + unknown},
		{order, `{"":1}`, "body" + unknown},
		{order, `{"` + strings.Repeat("k", 100) + `":1}`,
			strings.Repeat("k", 64) + "…" + unknown},
		{order, `{"data":"a","id":[],"data":"b"}`, "data: given twice"},
		{order, `{"id":[1],"id":[2]}`, "id: given twice"},
		{order, "{\"\xff\":1}", "body: invalid UTF-8"},
		{reply, `{"proposal":{"id":[1,"x"]}}`, "proposal.id[1]: " + u64 + `string "x"`},
		{reply, `{"proposal":{"foo":1}}`,
			"proposal.foo: unknown field; the valid fields are id, client_url, timestamp, data"},
		{reply, `{"proposal":[]}`, "proposal: must be an object, got a list"},
		// numbers
		{order, `{"id":1}`, "id: must be a list, got number 1"},
		{order, `{"id":{"a":1}}`, "id: must be a list, got an object"},
		{order, `{"id":[1,-1]}`, "id[1]: " + u64 + "number -1"},
		{order, `{"id":[1.5]}`, "id[0]: " + u64 + "number 1.5"},
		{order, `{"id":[0.99999999999999999999]}`, "id[0]: " + u64 + "number 0.99999999999999999999"},
		{order, `{"id":["1.5"]}`, "id[0]: " + u64 + `string "1.5"`},
		{order, `{"id":[1e16]}`, "id[0]: " + u64 + "number 1e16"},
		{order, `{"id":[" 1"]}`, "id[0]: " + u64 + `string " 1"`},
		{order, `{"id":["1 "]}`, "id[0]: " + u64 + `string "1 "`},
		{order, `{"id":["0x1"]}`, "id[0]: " + u64 + `string "0x1"`},
		{order, `{"id":["01"]}`, "id[0]: " + u64 + `string "01"`},
		{order, `{"id":[""]}`, "id[0]: " + u64 + `string ""`},
		{order, `{"id":[18446744073709551616]}`, "id[0]: " + u64 + "number 18446744073709551616"},
		{order, `{"id":[null]}`, "id[0]: " + u64 + "null"},
		{order, `{"id":[true]}`, "id[0]: " + u64 + "true"},
		{order, `{"id":[[1]]}`, "id[0]: " + u64 + "a list"},
		{order, `{"id":[01]}`, "id[1]: malformed JSON after byte 8"},
		{reply, `{"index":4294967296}`, "index: must be a whole number from 0 to 4294967295, got number 4294967296"},
		{header, `{"wall_us":9223372036854775808}`,
			"wall_us: must be a whole number from -9223372036854775808 to 9223372036854775807, " +
				"got number 9223372036854775808"},
		{order, `{"timestamp":NaN}`, "timestamp: malformed JSON after byte 12"},
		{order, `{"timestamp":"NaN"}`,
			`timestamp: must be a number from -1.7976931348623157e+308 to 1.7976931348623157e+308, got string "NaN"`},
		{order, `{"timestamp":"Infinity"}`,
			`timestamp: must be a number from -1.7976931348623157e+308 to 1.7976931348623157e+308, got string "Infinity"`},
		{order, `{"timestamp":1e999}`,
			`timestamp: must be a number from -1.7976931348623157e+308 to 1.7976931348623157e+308, got number 1e999`},
		// text, bytes, enums
		{order, `{"data":7}`, "data: must be a string, got number 7"},
		{order, "{\"data\":\"\xff\"}", "data: invalid UTF-8"},
		{order, `{"data":"\ud800"}`, `data: a \u escape is an unpaired surrogate`},
		{order, `{"data":"\ude00\ud83d"}`, `data: a \u escape is an unpaired surrogate`},
		{order, `{"data":"\ud83dx\ude00"}`, `data: a \u escape is an unpaired surrogate`},
		{order, "{\"data\":\"\n\"}", "data: malformed JSON after byte 7"},
		{submit, `{"op":"AB=="}`, `op: must be base64, got string "AB=="`},
		{submit, `{"op":"A"}`, `op: must be base64, got string "A"`},
		{submit, `{"op":"+_8="}`, `op: must be base64, got string "+_8="`},
		{submit, `{"op":7}`, `op: must be a base64 string, got number 7`},
		{submit, `{"op":"` + strings.Repeat("!", 100) + `"}`,
			`op: must be base64, got string "` + strings.Repeat("!", 63) + `…`},
		{submit, `{"kind":"READ"}`,
			"kind: must be one of " + kinds + `, got string "READ"`},
		{submit, `{"kind":9}`,
			"kind: must be one of " + kinds + `, got number 9`},
	} {
		err := decode(c.body, messages[c.message]())
		if err == nil || err.Error() != c.want {
			t.Errorf("%.80s:\n got %v\nwant %s", c.body, err, c.want)
		}
		var fe *FieldError
		if !errors.As(err, &fe) {
			t.Errorf("%.80s: %T, want a *FieldError", c.body, err)
		}
	}
}

func TestJSONRefusesTwoMembersOfAOneof(t *testing.T) {
	err := decode(`{"result":"","tombstone":{}}`, new(pbftv1.Result))
	if want := "tombstone: cannot be combined with result"; err == nil || err.Error() != want {
		t.Errorf("got error %v, want %s", err, want)
	}
}

func TestJSONBoolAcceptsOnlyTrueAndFalse(t *testing.T) {
	for _, body := range []string{`{"normal":1}`, `{"normal":"true"}`} {
		err := decode(body, new(pbftv1.ServerInfo))
		if err == nil || !strings.Contains(err.Error(), "must be true or false, got ") {
			t.Errorf("%s: got error %v, want one that asks for true or false", body, err)
		}
	}
}

func TestBodyRemembersTheFieldError(t *testing.T) {
	body := &Body{Text: []byte(`{"id":["x"]}`)}
	err := Marshaler{}.NewDecoder(body).Decode(new(pbftv1.OrderRequest))
	if err == nil || body.Err == nil || body.Err.Field != "id[0]" || body.Err.Error() != err.Error() {
		t.Errorf("Decode returned %v and Body.Err is %v, want both to be the error for id[0]", err, body.Err)
	}
	body = &Body{Text: []byte(`{}`)}
	if err := (Marshaler{}).NewDecoder(body).Decode(new(pbftv1.OrderRequest)); err != nil || body.Err != nil {
		t.Errorf("Decode returned %v and Body.Err is %v, want both to be nil", err, body.Err)
	}
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }

func TestDecoderPassesReadErrorsOn(t *testing.T) {
	want := errors.New("body is over the limit")
	if err := (Marshaler{}).NewDecoder(failingReader{want}).Decode(new(pbftv1.OrderRequest)); !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func TestJSONIsWrittenWithNumbersAndProtoNames(t *testing.T) {
	for _, c := range []struct {
		m    any
		want string
	}{
		{&pbftv1.OrderResponse{Id: []uint64{1, math.MaxUint64}, Status: "ACCEPTED", Index: new(uint32(0))},
			`{"id":[1,18446744073709551615],"status":"ACCEPTED","index":0}`},
		{&pbftv1.ReplyRequest{View: 1,
			Proposal: &pbftv1.Proposal{ClientUrl: new("http://x/?a=1&b=<2>"), Timestamp: new(1700000000.5)}},
			`{"index":0,"view":1,"proposal":{"id":[],"client_url":"http://x/?a=1&b=<2>","timestamp":1700000000.5},"type":"",` +
				`"seq":0,"status":""}`},
		{&pbftv1.Result{Status: 2, Outcome: &pbftv1.Result_Result{Result: []byte{0xfb, 0xff}}},
			`{"n":0,"number":0,"status":"REPLY_STATUS_EXPIRED","result":"+/8="}`},
		{&pbftv1.Result{Status: 77}, `{"n":0,"number":0,"status":77}`},
		{&pbftv1.Header{WallUs: math.MinInt64},
			`{"epoch":0,"n":0,"wall_us":-9223372036854775808,"count":0,"bytes":0,"groups_root":""}`},
		{&pbftv1.Proposal{Data: new("\"\\\n\x00ü😀\u2028")}, `{"id":[],"data":"\"\\\n\u0000ü😀\u2028"}`},
		{&pbftv1.Proposal{Timestamp: new(9007199254740991.0)}, `{"id":[],"timestamp":9007199254740991}`},
		{&pbftv1.Proposal{Timestamp: new(1e21)}, `{"id":[],"timestamp":1e+21}`},
		{&pbftv1.Proposal{Timestamp: new(-1e-7)}, `{"id":[],"timestamp":-1e-07}`},
		{wrapperspb.Double(0.1), `{"value":0.1}`},
		{wrapperspb.Bool(true), `{"value":true}`},
		{map[string]string{"code": "NOT_FOUND"}, `{"code":"NOT_FOUND"}`},
	} {
		var b bytes.Buffer
		if err := (Marshaler{}).NewEncoder(&b).Encode(c.m); err != nil || b.String() != c.want {
			t.Errorf("%v, %v\n got %s\nwant %s", c.m, err, b.String(), c.want)
		}
	}
}

func TestJSONRefusesToWriteWhatItCannotRepresent(t *testing.T) {
	for want, m := range map[string]proto.Message{
		"json: pbft.v1.Proposal.timestamp is NaN, which JSON cannot represent": &pbftv1.ReplyRequest{
			Proposal: &pbftv1.Proposal{Timestamp: new(math.NaN())},
		},
		"json: pbft.v1.Proposal.timestamp is -Inf, which JSON cannot represent": &pbftv1.Proposal{
			Timestamp: new(math.Inf(-1)),
		},
		"json: pbft.v1.OrderResponse.status is not valid UTF-8": &pbftv1.OrderResponse{Status: "\xff"},
	} {
		if b, err := (Marshaler{}).Marshal(m); err == nil || err.Error() != want {
			t.Errorf("Marshal returned %s, %v; want the error %s", b, err, want)
		}
	}
}

func TestJSONTakesMessagesOnly(t *testing.T) {
	if err := (Marshaler{}).Unmarshal([]byte("{}"), new(struct{})); err == nil {
		t.Error("Unmarshal accepted a struct that is not a protobuf message")
	}
	if got := (Marshaler{}).ContentType(nil); got != "application/json" {
		t.Error(got)
	}
}

// The marshaler supports neither maps nor the special JSON forms of well-known types. No message may contain itself
// either, because a body could then nest objects without limit.
func TestMessagesUseOnlyTypesThatJSONSupports(t *testing.T) {
	var nests func(md protoreflect.MessageDescriptor, within ...protoreflect.FullName)
	nests = func(md protoreflect.MessageDescriptor, within ...protoreflect.FullName) {
		if slices.Contains(within, md.FullName()) {
			t.Errorf("%s contains itself", md.FullName())
			return
		}
		for i := range md.Fields().Len() {
			if inner := md.Fields().Get(i).Message(); inner != nil {
				nests(inner, append(slices.Clip(within), md.FullName())...)
			}
		}
	}
	var check func(messages protoreflect.MessageDescriptors)
	check = func(messages protoreflect.MessageDescriptors) {
		for i := range messages.Len() {
			nests(messages.Get(i))
			fds := messages.Get(i).Fields()
			for j := range fds.Len() {
				fd := fds.Get(j)
				known := []protoreflect.Kind{
					protoreflect.BoolKind, protoreflect.StringKind, protoreflect.BytesKind, protoreflect.EnumKind,
					protoreflect.DoubleKind, protoreflect.Uint32Kind, protoreflect.Int64Kind, protoreflect.Uint64Kind,
					protoreflect.Fixed64Kind, protoreflect.MessageKind,
				}
				if !slices.Contains(known, fd.Kind()) || fd.IsMap() ||
					fd.Message() != nil && fd.Message().ParentFile().Package() != "pbft.v1" {
					t.Errorf("%s: the JSON marshaler cannot represent it", fd.FullName())
				}
			}
			check(messages.Get(i).Messages())
		}
	}
	files := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("pbft.v1", func(fd protoreflect.FileDescriptor) bool {
		files++
		check(fd.Messages())
		return true
	})
	if files == 0 {
		t.Error("found no files in package pbft.v1")
	}
}

// FuzzJSON checks that any accepted input survives a round trip, and means the same to protojson. The comparison is
// skipped for input that protojson refuses, such as a byte-order mark or base64 with line breaks.
func FuzzJSON(f *testing.F) {
	for _, body := range []string{
		`{"id":[1,2],"client_url":"http://localhost:1/reply","timestamp":1700000000.5,"data":"x"}`,
		`{"index":1,"view":2,"proposal":{"id":[1,7],"data":"\ud83d\ude00"},"type":"reply","result_base64":"AA=="}`,
		`{"client":"c","session":1,"number":2,"kind":"REQUEST_KIND_READ","op":"AA==","client_time":1e-7}`,
		`{"blocks":[{"handle":1,"n":2,"digest":"AA==","results":[{"status":"REPLY_STATUS_OK","tombstone":{"size":3}}]}],` +
			`"info":{"normal":true}}`,
		`{"epoch":1,"wall_us":-5}`,
		`{"id":["1"],"x":null}`,
		`{"id":["1",2.50e1],"clientUrl":null,"timestamp":"1e3"}`,
		`{"kind":1,"op":"-_8","replyUrl":""}`,
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, m := range []proto.Message{
			new(pbftv1.OrderRequest), new(pbftv1.ReplyRequest), new(pbftv1.SubmitRequest), new(pbftv1.SessionResponse),
			new(pbftv1.Header),
		} {
			if err := (Marshaler{}).Unmarshal(body, m); err != nil {
				var fe *FieldError
				if !errors.As(err, &fe) || fe.Description == "" {
					t.Fatalf("%T: got %#v, want a *FieldError with a description", m, err)
				}
				continue
			}
			want := m.ProtoReflect().New().Interface()
			if err := protojson.Unmarshal(body, want); err == nil && !proto.Equal(m, want) {
				t.Fatalf("%T: got %v, but protojson reads %v", m, m, want)
			}
			b, err := Marshaler{}.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			again := m.ProtoReflect().New().Interface()
			if err := (Marshaler{}).Unmarshal(b, again); err != nil || !proto.Equal(again, m) {
				t.Fatalf("%s: read back as %v, want %v (error %v)", b, again, m, err)
			}
			if err := protojson.Unmarshal(b, again); err != nil || !proto.Equal(again, m) {
				t.Fatalf("%s: protojson reads %v, want %v (error %v)", b, again, m, err)
			}
		}
	})
}
