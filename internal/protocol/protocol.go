// Package protocol has the numbers of the protocol that replicas, clients and the
// configuration share.
package protocol

// MaxReplicas is the largest number of replicas: bitmaps of replicas have 64 bits.
const MaxReplicas = 64

// MaxClients is the largest max_clients.
const MaxClients = 1_000_000

// M is how many distinct fresh digests a replica accepts at one sequence number.
const M = 2

// MaxFaulty returns f, the number of faulty replicas that n replicas tolerate.
func MaxFaulty(n int) int { return (n - 1) / 3 }

// Quorum returns q = ceil((n+f+1)/2). For every n >= 3f+1:
//
//   - two quorums share at least f+1 replicas, so at least one correct one;
//   - q <= n-f, so q answers always come once the network behaves;
//   - a quorum holds at least f+1 correct replicas.
//
// Where the papers say 2f+1, which is this for n = 3f+1, the code says Quorum.
func Quorum(n int) int { return (n+MaxFaulty(n))/2 + 1 }

// WeakQuorum returns f+1: at least one member is correct.
func WeakQuorum(n int) int { return MaxFaulty(n) + 1 }

// Primary returns the primary of a view among n replicas.
func Primary(view uint64, n int) int { return int(view % uint64(n)) }

// FirstView returns the first view of an epoch that began while the cluster ran. Each such epoch has
// another first primary among the members that vote: otherwise one that starves a client would be back
// with every epoch. And views rise, as long as there are less than 100 for each replica in an epoch, so
// that clients follow them.
func FirstView(epoch uint64, replicas, members int) uint64 {
	v, n := epoch*uint64(100*replicas+1), uint64(members)
	return v + (epoch%n+n-v%n)%n
}
