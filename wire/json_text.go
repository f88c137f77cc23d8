package wire

import "bytes"

// byteOrderMark is the prefix that some editors and shells add when they save text as UTF-8.
var byteOrderMark = []byte("\xef\xbb\xbf")

// notText explains why a body cannot be JSON at all, and how to fix it. It returns "" if the body may be JSON.
func notText(b []byte) string {
	switch {
	case len(bytes.TrimSpace(b)) == 0:
		return "empty, but must be a JSON object"
	case bytes.HasPrefix(b, []byte("\x1f\x8b")):
		return "compressed with gzip, which requires the header Content-Encoding: gzip"
	case bytes.HasPrefix(b, []byte("\xff\xfe")), bytes.HasPrefix(b, []byte("\xfe\xff")),
		bytes.IndexByte(b[:min(len(b), 4)], 0) >= 0:
		return "in UTF-16 or UTF-32, but must be in UTF-8"
	case bytes.HasPrefix(bytes.ToLower(b[:min(len(b), 3)]), []byte("%7b")):
		return "percent-encoded like a form: send it unencoded, with curl --data instead of --data-urlencode"
	}
	return ""
}
