package v0

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"strings"

	"filippo.io/edwards25519"

	"github.com/pbft-go/pbft/internal/protocol/rules/unicode15"
)

// spkiPrefix precedes the 32 bytes of an Ed25519 key in a SubjectPublicKeyInfo (RFC 8410).
const spkiPrefix = "\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"

var errPrivateKey = privateKey.err()

var pemFrame = strings.NewReplacer("-----BEGIN PUBLIC KEY-----", "", "-----END PUBLIC KEY-----", "")

// publicKey returns a parser for an Ed25519 public key. The parser stores the canonical form in to.
func publicKey(to *string) func(text string) error {
	return func(text string) error {
		line := strings.Join(strings.FieldsFunc(pemFrame.Replace(text), unicode15.IsSpace), "")
		switch {
		case strings.Contains(text, "PRIVATE KEY"),
			strings.HasPrefix(line, "MC4CAQAwBQYDK2Vw"), strings.HasPrefix(line, "MFECAQEwBQYDK2Vw"):
			return errPrivateKey
		case strings.HasPrefix(text, "ssh-"):
			return sshKey.err()
		}
		der, err := base64.RawStdEncoding.Strict().DecodeString(strings.TrimRight(line, "="))
		if err != nil {
			return keyNotBase64.err()
		}
		key, ok := bytes.CutPrefix(der, []byte(spkiPrefix))
		if !ok || len(key) != ed25519.PublicKeySize {
			return keyNotEd25519.err(describeKey(der))
		}
		*to = base64.StdEncoding.EncodeToString(der)
		return checkPoint(key)
	}
}

// checkPoint refuses a key that is not on the curve, is not canonically encoded, or has small order.
func checkPoint(key []byte) error {
	p, err := new(edwards25519.Point).SetBytes(key)
	switch {
	case err != nil:
		return keyNotOnCurve.err()
	case !bytes.Equal(p.Bytes(), key):
		return keyNotCanonical.err()
	case new(edwards25519.Point).MultByCofactor(p).Equal(edwards25519.NewIdentityPoint()) == 1:
		return keyOfSmallOrder.err()
	}
	return nil
}

// algorithms names the kinds of keys that crypto/x509 supports in Go 1.26, by object identifier. Any kind that a
// later release adds must still be reported as not being a key.
var algorithms = map[string]Text{
	"1.2.840.113549.1.1.1": rsaKey,
	"1.2.840.10045.2.1":    ecdsaKey,
	"1.3.101.110":          x25519Key,
	"1.2.840.10040.4.1":    otherKey, // DSA
	"1.3.101.112":          otherKey, // Ed25519 in an unusual encoding
}

// describeKey says what was given instead of an Ed25519 key.
func describeKey(der []byte) string {
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(der, &info); err != nil {
		return noKey.with(len(der))
	}
	text, known := algorithms[info.Algorithm.Algorithm.String()]
	if _, err := x509.ParsePKIXPublicKey(der); err != nil || !known {
		return noKey.with(len(der))
	}
	return text.with()
}

// IsKey reports whether text is a valid Ed25519 public key in canonical form.
func IsKey(text string) bool {
	var key string
	return publicKey(&key)(text) == nil && key == text
}
