package kvop

import "bytes"

// MayName reports false if an operation in either form certainly does not name a key. It is much quicker than parsing.
// Apart from the key's own bytes, the JSON form can spell it only with an escape or in base64.
func MayName(op, key []byte) bool {
	if bytes.Contains(op, key) {
		return true
	}
	return IsJSON(op) && (bytes.IndexByte(op, '\\') >= 0 || bytes.Contains(op, []byte("base64")))
}
