// Package crypto defines what clients and replicas must compute identically: canonical encodings,
// digests, Merkle trees and Ed25519 signatures.
//
// The canonical encoding has a fixed field order. Integers are big-endian and of fixed width, a string is a u32
// length followed by its bytes, and a list is a u32 count followed by its items. Only values that are hashed as
// a whole, such as a reply block or a bucket of state, are plain concatenations of their items. A digest is the
// SHA-256 of tag || cluster ID || fields. Golden vectors in testdata pin these encodings; changing any of them
// means a new protocol version.
// docs/internals/encoding.md specifies the encodings for other implementations.
package crypto
