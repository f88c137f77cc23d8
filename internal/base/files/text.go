package files

import (
	"bytes"

	"golang.org/x/text/encoding/unicode"
)

// DecodeText returns the text of a file in UTF-8, without a byte-order mark. Some editors add such a mark, and Windows
// PowerShell saves a command's output in UTF-16. Any other file is returned unchanged.
func DecodeText(file []byte) []byte {
	var zeros [2]int
	for i, b := range file {
		if b == 0 {
			zeros[i%2]++
		}
	}
	marked := bytes.HasPrefix(file, []byte("\xff\xfe")) || bytes.HasPrefix(file, []byte("\xfe\xff"))
	if !marked && max(zeros[0], zeros[1]) <= len(file)/4 { // A few stray zero bytes do not make it UTF-16.
		return bytes.TrimPrefix(file, []byte("\ufeff"))
	}
	order := unicode.BigEndian // Without a mark, the positions of the zero bytes show the byte order.
	if zeros[1] > zeros[0] {
		order = unicode.LittleEndian
	}
	text, _ := unicode.UTF16(order, unicode.UseBOM).NewDecoder().Bytes(file) // Invalid input becomes U+FFFD.
	return text
}
