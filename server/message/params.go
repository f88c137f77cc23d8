package message

import (
	"crypto/ed25519"

	"github.com/pbft-go/pbft/crypto"
)

// Params are the values that all replicas of an epoch share: they determine which messages a
// replica accepts and what it executes. package config reads them from pbft.yaml, and its
// Digest covers them, so that replicas notice a difference when they connect.
type Params struct {
	Cluster crypto.ClusterID
	Epoch   uint64
	N       int // replicas by index, some of which may not vote, or have been removed

	// Keys has the replicas' public keys by index; nil: the replica was removed.
	Keys []crypto.PublicKey

	Interval     uint64 // K, batches between checkpoints
	Window       uint64 // L, a multiple of K, at least 2K
	Limits       Limits
	WindowBytes  int // fresh bodies per view above h
	ClientWindow int // W, request numbers per client, a multiple of 64

	MaxCachedResult int                           // bytes of the largest result in the client table
	ReplyBytes      int                           // bytes of results per client in the client table
	MaxClients      int                           // clients in the client table
	MaxStateBytes   int                           // bytes of the application's keys and values; 0: no bound
	Admins          [][ed25519.PublicKeySize]byte // that may grant rights from the beginning

	// AdminQuorum is the number of distinct Admins who must approve a change or a grant. Zero means 1.
	AdminQuorum int

	// RulesVersion and AppVersion are the agreed versions of the service's execution rules and of the
	// application's.
	RulesVersion, AppVersion uint64

	RejoinPauseUS int64 // between two incarnations of one replica, at least

	ConfigDigest crypto.Digest // of all values

	// Settle returns the values that follow from the settings of an epoch. It is nil if they cannot
	// change, and its results at all replicas must be equal.
	Settle func(settings []byte) (Params, error)
}

// Members returns the indexes of the replicas that vote in an epoch. In that of the configuration file,
// which is nil, all do that were not removed.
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
	if e == nil && p.Keys != nil && p.Keys[replica] == nil {
		return Incarnation{}
	}
	return e.Incarnation(replica)
}
