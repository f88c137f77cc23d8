package wire

import "bytes"

// byteOrderMark is the prefix that some editors and shells add when they save text as UTF-8.
var byteOrderMark = []byte("\xef\xbb\xbf")

// notText explains why a body cannot be JSON at all, and how to fix it. It returns "" if the body may be JSON.
func notText(b []byte) string {
	switch {
	case len(bytes.TrimSpace(b)) == 0:
		return "empty, need a JSON object"
	case bytes.HasPrefix(b, []byte("\x1f\x8b")):
		return "compressed by gzip, need the header Content-Encoding: gzip with it"
	case bytes.HasPrefix(b, []byte("\xff\xfe")), bytes.HasPrefix(b, []byte("\xfe\xff")),
		bytes.IndexByte(b[:min(len(b), 4)], 0) >= 0:
		return "in UTF-16 or UTF-32, need UTF-8"
	case bytes.HasPrefix(bytes.ToLower(b[:min(len(b), 3)]), []byte("%7b")):
		return "percent-encoded as in a form, need it as it is: curl --data, not --data-urlencode"
	}
	return ""
}
