package wire

import "bytes"

// byteOrderMark is the prefix that some editors and shells add when they save text as UTF-8.
var byteOrderMark = []byte("\xef\xbb\xbf")

// These prefixes reveal a body that was sent in the wrong encoding.
var (
	gzipMagic           = []byte("\x1f\x8b")
	littleEndianMark    = []byte("\xff\xfe")
	bigEndianMark       = []byte("\xfe\xff")
	percentEncodedBrace = []byte("%7b")
)

// notText explains why a body cannot be JSON at all, and how to fix it. It returns "" if the body may be JSON.
func notText(b []byte) string {
	// Without a byte order mark, UTF-16 and UTF-32 still show in the zero bytes of the first character.
	const utf32Width = 4
	head := b[:min(len(b), utf32Width)]
	hasZero := bytes.IndexByte(head, 0) >= 0

	switch {
	case len(bytes.TrimSpace(b)) == 0:
		return "empty, but must be a JSON object"
	case bytes.HasPrefix(head, gzipMagic):
		return "compressed with gzip, which requires the header Content-Encoding: gzip"
	case bytes.HasPrefix(head, littleEndianMark), bytes.HasPrefix(head, bigEndianMark), hasZero:
		return "in UTF-16 or UTF-32, but must be in UTF-8"
	case bytes.HasPrefix(bytes.ToLower(head), percentEncodedBrace):
		return "percent-encoded like a form: send it unencoded, with curl --data instead of --data-urlencode"
	}
	return ""
}
