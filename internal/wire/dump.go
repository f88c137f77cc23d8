package wire

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// AppendDumpEntry appends [[client, number], data] to b, formatted as Python's json module would format it. A dump is a
// list of such entries. A client id that is not a number becomes a string, and data that is not UTF-8 becomes
// {"base64": "…"}.
func AppendDumpEntry(b []byte, client string, number uint64, op []byte) []byte {
	b = append(b, "[["...)
	if IsNumber(client) {
		b = append(b, client...)
	} else {
		b = appendASCII(b, client)
	}
	b = append(b, ", "...)
	b = strconv.AppendUint(b, number, 10)
	b = append(b, "], "...)

	if utf8.Valid(op) {
		b = appendASCII(b, string(op))
	} else {
		b = append(b, `{"base64": "`...)
		b = base64.StdEncoding.AppendEncode(b, op)
		b = append(b, `"}`...)
	}
	return append(b, ']')
}

// appendASCII appends a JSON string and escapes everything except printable ASCII, as
// json.dumps does.
func appendASCII(b []byte, s string) []byte {
	for _, r := range string(appendQuoted(nil, s)) {
		if r <= '~' {
			b = append(b, byte(r))
			continue
		}

		// A JSON escape holds only 16 bits, so a higher code point becomes a surrogate pair.
		for _, unit := range utf16.AppendRune(nil, r) {
			b = fmt.Appendf(b, `\u%04x`, unit)
		}
	}
	return b
}

// IsNumber reports whether a client id is a decimal number in canonical form that JSON can represent exactly.
func IsNumber(id string) bool {
	x, err := strconv.ParseUint(id, 10, 64)
	return err == nil && x <= request.MaxNumber && strconv.FormatUint(x, 10) == id
}
