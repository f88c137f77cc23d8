// Package idempotency defines idempotency keys, by which a caller names a write so that it can repeat the call.
//
// Every call is a separate attempt: an ordinary request with a number of its own, and a [Header] that holds the key's
// digest. The replicas execute the first attempt, and remember it under the key (see package keytable). They reject
// each later one, with a [Verdict] in place of a result. Whoever has lost track of an attempt can therefore simply make
// another.
package idempotency

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// MaxKey is the maximum length of a key, in bytes.
const MaxKey = 255

// CheckKey returns an error unless key is valid. The error's text is meant to follow the name of a field or a flag.
func CheckKey(key string) error {
	switch {
	case key == "":
		return errors.New("is empty; give a text that names this write, such as a UUID or an invoice's number")
	case len(key) > MaxKey:
		return fmt.Errorf("has %d bytes, but the limit is %d; use a digest of the text instead", len(key), MaxKey)
	case !utf8.ValidString(key), strings.ContainsFunc(key, unicode.IsControl):
		return fmt.Errorf("%q must be UTF-8 without control characters", key)
	}
	return nil
}

// ParseField returns the key in the value of an Idempotency-Key header. The IETF's draft makes that a quoted string
// (RFC 8941), but most callers send the key bare, as Stripe's API has taught them.
func ParseField(value string) (string, error) {
	value = strings.Trim(value, " \t")
	quoted, isQuoted := strings.CutPrefix(value, `"`)
	if !isQuoted {
		return value, CheckKey(value)
	}

	var key strings.Builder
	for i := 0; i < len(quoted); i++ {
		switch c := quoted[i]; {
		case c == '"' && (i+1 == len(quoted) || quoted[i+1] == ';'): // Parameters may follow, and mean nothing here.
			return key.String(), CheckKey(key.String())
		case c == '\\' && i+1 < len(quoted) && (quoted[i+1] == '"' || quoted[i+1] == '\\'):
			i++
			key.WriteByte(quoted[i])
		case c == '"' || c == '\\':
			return "", fmt.Errorf(`%.300q must be one string; within the quotes, write \" for a quote and \\ for a backslash`,
				value)
		default:
			key.WriteByte(c)
		}
	}
	return "", fmt.Errorf("%.300q lacks its closing quote", value)
}

// A Digest stands for a key in requests. It does not depend on the cluster's id, which a restore changes.
type Digest [sha256.Size]byte

// DigestOf returns the digest of a key.
func DigestOf(key string) Digest { return sha256.Sum256([]byte("pbft1/idempotency\x00" + key)) }

// A Header is the signed part of an attempt that makes it one.
type Header struct {
	Key Digest

	// Since is a batch that was executed before the attempt was signed. It dates the attempt without anybody's clock, so
	// that a faulty replica cannot keep the attempt until its key has been forgotten.
	Since uint64
}

// Bytes returns the header as the value of request.Request.Key.
func (h Header) Bytes() []byte {
	b := append(make([]byte, 0, request.KeySize), h.Key[:]...)
	return binary.BigEndian.AppendUint64(b, h.Since)
}

// HeaderOf returns the header of a request that has one.
func HeaderOf(r *request.Request) Header {
	return Header{Key: Digest(r.Key), Since: binary.BigEndian.Uint64(r.Key[len(Digest{}):])}
}

// Scope returns the owner of the keys that a signer uses under a client id. That is the id's name, so that the keys
// outlast a change of the signing key. Administrators share one name, so each has a scope of its own. If clients do not
// sign, signer is nil, and all callers share one scope.
func Scope(client string, signer []byte) string {
	switch name := request.NameOf(client); {
	case signer == nil:
		return ""
	case name == request.AdminClient:
		return request.AdminID(request.Key(signer))
	default:
		return name
	}
}

// Question returns the op of a question about a key, under SUBJECT_KEY.
func Question(scope string, key Digest) []byte { return append(key[:], scope...) }

// ParseQuestion is the inverse of Question. The scope is empty if the question is malformed.
func ParseQuestion(op []byte) (scope string, key Digest) {
	n := copy(key[:], op)
	return string(op[n:]), key
}
