package program

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"math"
	"strings"

	"github.com/hdevalence/ed25519consensus"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/script"
)

func (c *call) sha256(args script.Args) script.Value {
	c.thread.Pay(1, readPrice)
	digest := sha256.Sum256(c.bytes("the data", args.String(0), math.MaxInt, copyPrice+hashPrice))
	return hex.EncodeToString(digest[:])
}

// publicKey returns the one spelling of a key that "pbft key" prints, or None. A program that counts signers needs it,
// because the same key in two spellings would otherwise count twice.
func (c *call) publicKey(args script.Args) script.Value {
	key := c.parseKey(untrusted(args.Value(0)))
	if key == nil {
		return script.None
	}
	return crypto.FormatPublicKey(key)
}

// verify checks an Ed25519 signature by the rules of ZIP 215, which leave no case to the implementation. Keys and
// signatures come from clients, so one that is malformed is simply not valid.
func (c *call) verify(args script.Args) script.Value {
	key := c.parseKey(untrusted(args.Value(0)))
	text, isString := args.Value(1).(string)
	message := c.bytes("the message", text, math.MaxInt, copyPrice+hashPrice)

	encoded := untrusted(args.Value(2))
	c.thread.Pay(len(encoded), parsePrice)
	signature := decodeSized(encoded, ed25519.SignatureSize)

	c.thread.Pay(1, verifyPrice)
	return isString && key != nil && signature != nil && ed25519consensus.Verify(key, message, signature)
}

// derPrefix precedes an Ed25519 key in a PEM file.
const derPrefix = "\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"

// parseKey returns the public key in text, or nil if there is none, or if anybody could sign for it.
//
// It does not use crypto.ParsePublicKey, which is free to learn further spellings.
func (c *call) parseKey(text string) crypto.PublicKey {
	c.thread.Pay(len(text), 2*parsePrice)
	c.thread.Pay(1, keyPrice)

	text = strings.Replace(text, "-----BEGIN PUBLIC KEY-----", "", 1)
	text = strings.Replace(text, "-----END PUBLIC KEY-----", "", 1)

	key := decodeSized(text, ed25519.PublicKeySize)
	if der := decodeSized(text, len(derPrefix)+ed25519.PublicKeySize); strings.HasPrefix(string(der), derPrefix) {
		key = der[len(derPrefix):]
	}

	if crypto.CheckPublicKey(key) != nil {
		return nil
	}
	return key
}

// standardise removes white space, and turns the base64 alphabet for URLs into the usual one.
var standardise = strings.NewReplacer(" ", "", "\t", "", "\r", "", "\n", "", "-", "+", "_", "/")

// decodeSized returns the given number of bytes, which text holds as they are, in hex or in base64. Otherwise, it
// returns nil. The three forms have different lengths, so they cannot be confused.
func decodeSized(text string, size int) []byte {
	if len(text) == size {
		return []byte(text)
	}

	text = standardise.Replace(text)
	if data, err := hex.DecodeString(text); err == nil && len(data) == size {
		return data
	}

	data, err := base64.RawStdEncoding.Strict().DecodeString(strings.TrimRight(text, "="))
	if err != nil || len(data) != size {
		return nil
	}
	return data
}
