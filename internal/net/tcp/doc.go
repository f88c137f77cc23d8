// Package tcp looks after single connections: it paces the attempts to dial, reads and writes them cheaply, and
// recognises those that the network has forgotten.
package tcp
