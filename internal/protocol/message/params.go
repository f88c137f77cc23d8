package message

import (
	"crypto/ed25519"

	"github.com/pbft-go/pbft/crypto"
)

// Params holds the values that all replicas of an epoch share. They determine which messages a replica accepts and what
// it executes. Package config reads them from pbft.yaml. The configuration's digest covers them, so replicas notice any
// difference when they connect.
type Params struct {
	Cluster crypto.ClusterID
	Epoch   uint64
	// N is the number of replica indexes, including those of replicas that do not vote or have been removed.
	N int

	// Keys holds the replicas' public keys, by index. The key of a removed replica is nil.
	Keys []crypto.PublicKey

	// Interval is K, the number of batches between checkpoints.
	Interval uint64
	// Window is L, the number of sequence numbers in the log window. It is a multiple of K, and at least 2K.
	Window uint64
	Limits Limits
	// WindowBytes limits the total size of the bodies that are newly proposed in one view above the stable checkpoint.
	WindowBytes int
	// ClientWindow is W, the number of request numbers in each client's window. It is a multiple of 64.
	ClientWindow int

	// MaxCachedResult is the size in bytes of the largest result that the client table keeps.
	MaxCachedResult int
	// ReplyBytes is the number of bytes of results that the client table keeps for each client.
	ReplyBytes int
	// MaxClients is the maximum number of clients in the client table.
	MaxClients int
	// MaxStateBytes limits the total size of the application's keys and values. Zero means no limit.
	MaxStateBytes int
	// IdempotencySeconds is how long an idempotency key is remembered, and IdempotencyMemory is the number of bytes
	// that all keys may take up. Zero means the default.
	IdempotencySeconds int
	IdempotencyMemory  int
	// Admins holds the public keys of the administrators, who may grant rights without first being granted any.
	Admins [][ed25519.PublicKeySize]byte

	// AdminQuorum is the number of distinct Admins who must approve a change or a grant. Zero means 1.
	AdminQuorum int

	// RulesVersion and AppVersion are the agreed versions of the service's execution rules and of the application.
	RulesVersion, AppVersion uint64

	// RejoinPauseUS is the minimum time between two incarnations of the same replica, in microseconds.
	RejoinPauseUS int64

	// ConfigDigest is the digest of all agreed values.
	ConfigDigest crypto.Digest

	// Settle parses the settings of an epoch and returns the resulting Params. It must give the same result on every
	// replica. It is nil if the settings cannot change.
	Settle func(settings []byte) (Params, error)
}

// Members returns the indexes of the replicas that vote in epoch e. If e is nil, which stands for the epoch of the
// configuration file, every replica votes unless it has been removed.
func (p *Params) Members(e *Epoch) []int {
	members := make([]int, 0, p.N)
	for i := range p.N {
		if p.Incarnation(e, i).Number > 0 {
			members = append(members, i)
		}
	}
	return members
}

// Incarnation returns the incarnation of a replica in an epoch.
func (p *Params) Incarnation(e *Epoch, replica int) Incarnation {
	// The configuration file has no incarnations, and marks a removed replica by giving it no key.
	if e == nil && p.Keys != nil && p.Keys[replica] == nil {
		return Incarnation{}
	}
	return e.Incarnation(replica)
}
