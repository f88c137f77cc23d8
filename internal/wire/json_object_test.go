package wire

import (
	"strings"
	"testing"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

func TestTheTextOfAnObjectIsFrozen(t *testing.T) {
	for data, want := range map[string]string{
		`{}`: `{}`,
		`{ "b" : [ 1.50, -0, 1E3, 12345678901234567890123 ], "a": {"z": null, "é": true, "Z": []} }`: `` +
			`{"a":{"Z":[],"z":null,"é":true},"b":[1.50,-0,1E3,12345678901234567890123]}`,
		`{"\u0061": "\/\u00e9\ud83d\ude00<\u2028\u007f\u0008\u000C\n\r\t\u001F\"\\"}`: `` +
			"{\"a\":\"/é😀<\u2028\x7f" + `\b\f\n\r\t\u001f\"\\"}`,

		`{"a":[{"b":1,"\u0062":2}]}`: "data.a[0].b: given twice",
		`{"a":"\ud83d"}`:             `data.a: a \u escape is an unpaired surrogate`,
		`{"a":1,}`:                   "data: malformed JSON after byte 14",
		`[]`:                         "data: must be a string or an object, got a list",

		`{"a":` + strings.Repeat("[", 16):       "data: is nested more than 16 deep; put such an operation into a string",
		`{"a":[` + strings.Repeat("0,", 20_000): "data: has more than 20000 values; put so large an operation into a string",
	} {
		body := &Body{Text: []byte(`{"data":` + data + `}`), TakesObject: true}
		var in pbftv1.OrderRequest
		err := Marshaler{}.NewDecoder(body).Decode(&in)

		got := in.GetData()
		if err != nil {
			got = err.Error()
		}
		if got != want || body.TookObject != (err == nil) {
			t.Errorf("%.100s\n got %s (taken: %t)\nwant %s", data, got, body.TookObject, want)
		}
	}
}
