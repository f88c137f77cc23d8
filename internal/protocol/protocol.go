// Package protocol defines the protocol's limits and quorum arithmetic, which replicas, clients and the
// configuration share.
package protocol

// MaxReplicas is the maximum number of replicas. Sets of replicas are stored as 64-bit bitmaps.
const MaxReplicas = 64

// MaxClients is the maximum value of the max_clients setting.
const MaxClients = 1_000_000

// MaxFollowed is the size, in bytes, of the largest result or event that the history keeps in full.
const MaxFollowed = 4 << 20

// PreviousRelease is the oldest release that is supported beside this one. An older cluster is upgraded through it.
const PreviousRelease = "0.11"

// PreviousRules is the newest version of the rules that PreviousRelease supports.
const PreviousRules = 9

// M is the maximum number of distinct fresh digests that a replica accepts for one sequence number (protocol.md
// section 7.4).
const M = 2

// MaxFaulty returns f, the number of faulty replicas that n replicas tolerate.
func MaxFaulty(n int) int { return (n - 1) / 3 }

// Quorum returns q = ceil((n+f+1)/2). For every n >= 3f+1:
//
//   - any two quorums share at least f+1 replicas, and therefore a correct one;
//   - q <= n-f, so q answers always arrive once the network behaves;
//   - a quorum contains at least f+1 correct replicas.
//
// For n = 3f+1, q is 2f+1. The code uses Quorum wherever the papers say 2f+1.
func Quorum(n int) int { return (n+MaxFaulty(n))/2 + 1 }

// WeakQuorum returns f+1, the smallest number of replicas that is sure to include a correct one.
func WeakQuorum(n int) int { return MaxFaulty(n) + 1 }

// Primary returns the primary of a view among n replicas.
func Primary(view uint64, n int) int { return int(view % uint64(n)) }

// FirstView returns the first view of an epoch that began while the cluster was running. members is the number of
// replicas that vote. The first primary rotates among them from one epoch to the next; otherwise a primary that starves
// a client would be back in charge at the start of every epoch. Views also keep increasing across epochs, so that
// clients can follow them, provided that an epoch uses fewer than 100 views per replica.
func FirstView(epoch uint64, replicas, members int) uint64 {
	v := epoch * uint64(100*replicas+1)
	n := uint64(members)
	return v + (epoch%n+n-v%n)%n
}
