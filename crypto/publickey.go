package crypto

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"filippo.io/edwards25519"
)

// spkiPrefix precedes the 32 bytes of an Ed25519 public key in a SubjectPublicKeyInfo
// (RFC 8410), the format of "openssl pkey -pubout".
const spkiPrefix = "\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"

// FormatPublicKey returns the canonical text form of a public key, which is the line between BEGIN and END in
// its PEM file.
func FormatPublicKey(key PublicKey) string {
	return base64.StdEncoding.EncodeToString(append([]byte(spkiPrefix), key...))
}

// ErrPrivateKey means that a private key was given instead of a public one. Error messages must not quote the key.
var ErrPrivateKey = errors.New("a private key, which must never leave its file: " +
	"generate a new key, since this one has been exposed, and put its public key here")

// toASCII removes byte-order marks, and the zero bytes that ASCII has in UTF-16. A real decoder would fail on
// "$(cat key.pub)", because the shell drops the zero bytes but keeps the mark.
var toASCII = strings.NewReplacer("\ufeff", "", "\xff\xfe", "", "\xfe\xff", "", "\x00", "")

// ParsePublicKey parses the output of FormatPublicKey, a whole PEM file, or OpenSSH's "ssh-ed25519 AAAA… comment". It
// rejects unsafe keys: anyone can sign for a key of small order, and a key with two encodings could be counted twice.
func ParsePublicKey(text string) (PublicKey, error) {
	text = toASCII.Replace(text)
	line := strings.Join(strings.Fields(strings.NewReplacer(
		"-----BEGIN PUBLIC KEY-----", "", "-----END PUBLIC KEY-----", "").Replace(text)), "")
	switch {
	case strings.Contains(text, "PRIVATE KEY") || strings.HasPrefix(line, "MC4CAQAwBQYDK2Vw") ||
		strings.HasPrefix(line, "MFECAQEwBQYDK2Vw"):
		return nil, ErrPrivateKey
	case sshType.MatchString(text):
		return parseSSH(text)
	}
	der, err := base64.RawStdEncoding.Strict().DecodeString(strings.TrimRight(line, "="))
	if err != nil {
		return nil, errors.New("not base64: use the line between BEGIN and END of an Ed25519 public key in PEM, which has " +
			"60 characters and begins with MCowBQYDK2VwAyEA")
	}
	raw, ok := bytes.CutPrefix(der, []byte(spkiPrefix))
	if !ok || len(raw) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("%s, not an Ed25519 public key, which has 60 characters and begins with MCowBQYDK2VwAyEA",
			kindOfKey(der))
	}
	return PublicKey(raw), CheckPublicKey(raw)
}

// sshPrefix precedes the 32 bytes of an Ed25519 public key in SSH (RFC 8709).
const sshPrefix = "\x00\x00\x00\x0bssh-ed25519\x00\x00\x00\x20"

var sshType = regexp.MustCompile(`^\s*(ssh|sk|ecdsa)-`)

func parseSSH(text string) (PublicKey, error) {
	words := append(strings.Fields(text), "")
	blob, err := base64.StdEncoding.DecodeString(words[1])
	raw, ok := bytes.CutPrefix(blob, []byte(sshPrefix))
	switch {
	case words[0] != "ssh-ed25519":
		return nil, fmt.Errorf("an SSH key of the type %.40q, but only ssh-ed25519 works: see docs/keys.md", words[0])
	case err != nil || !ok || len(raw) != ed25519.PublicKeySize || strings.Count(text, " AAAA") > 1:
		return nil, errors.New("not exactly one SSH key: use one whole line of a .pub file, in quotes")
	}
	return PublicKey(raw), CheckPublicKey(raw)
}

func kindOfKey(der []byte) string {
	key, err := x509.ParsePKIXPublicKey(der)
	if err != nil {
		return fmt.Sprintf("%d bytes of other data", len(der))
	}
	return KindOfKey(key) + " key"
}

// KindOfKey names the algorithm of a key that is not an Ed25519 key, with an article, for use in error messages.
func KindOfKey(key any) string {
	switch key.(type) {
	case *rsa.PublicKey, *rsa.PrivateKey:
		return "an RSA"
	case *ecdsa.PublicKey, *ecdsa.PrivateKey:
		return "an ECDSA"
	case *ecdh.PublicKey, *ecdh.PrivateKey:
		return "an X25519"
	}
	return "another"
}

// CheckPublicKey returns an error if a key is not a point on the curve, is not in canonical form, or has small order.
// The error's text is worded to follow "the key is".
func CheckPublicKey(key PublicKey) error {
	p, err := new(edwards25519.Point).SetBytes(key)
	switch {
	case err != nil:
		return errors.New("invalid, because it is not on the curve")
	case !bytes.Equal(p.Bytes(), key):
		return errors.New("not in canonical form: generate a new key")
	case new(edwards25519.Point).MultByCofactor(p).Equal(edwards25519.NewIdentityPoint()) == 1:
		return errors.New("of small order, so anybody can forge its signatures: generate a new key")
	}
	return nil
}
