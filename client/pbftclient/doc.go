// Package pbftclient is a client for a cluster of PBFT replicas. It accepts a result only once f+1 replicas
// have confirmed it, where f is the number of faulty replicas that the cluster tolerates, so it does not have
// to trust any single replica.
//
// [Open] creates a [Client] from the cluster's configuration file and a key file, which any number of processes may
// share. [Client.SubmitOnce] and [Client.Read] are all that most programs need, and
// [github.com/pbft-go/pbft/client/pbftkv] builds their operations for the key-value store. [New] takes further options.
// A program that chooses its own client ids opens a [Session] for each, and one that keeps very many requests in flight
// uses [Session.Start].
//
// # Outcomes
//
// The client retries a request until it is answered or its context ends, and the operation is executed at most
// once. If the context ends first, the error says whether the request was sent. [ErrNotSent] means that the
// operation will never be executed. An [*UnknownError] means that it may have been. To be able to repeat a write then,
// or after a crash, give it an idempotency key with [Client.SubmitOnce].
//
// Two errors say that the operation was executed, and come together with its [Result]. An [*ApplicationError] means
// that the application has refused it, and [ErrResultGone] that the cluster no longer has the result.
//
// # Client ids and request numbers
//
// A request is identified by a [RequestID]: a client id, a number and a session. A Client from Open chooses all
// three, as [Options.Service] describes. One that is not given a client id uses a random one. Submit takes any other
// session's first number from the clock, and counts upwards.
//
// [Session.Prepare], [Session.Send] and [Session.SubmitNumber] retry a write that has no idempotency key, as
// docs/reference/requests.md#request-numbers describes.
//
// # Keys
//
// If the replicas have keys, the Client trusts only the keys in [Options.Keys], and those that the cluster
// proves to have succeeded them. If the cluster also requires clients to sign their requests, the Client needs
// a key of its own; see [Options.Key].
//
// # Following
//
// [Client.Mirror] keeps a copy of the state up to date. [Client.ResumeLog] and [Client.ResumeEvents] stream what the
// cluster executes. Each item has been confirmed by f+1 replicas.
//
// # Administration
//
// The client can perform the same administrative tasks as the pbft command. [Client.Status] and [Client.WaitHealthy]
// report on every replica, and [Client.Membership], [Client.Grants] and [Client.ReviewProposals] list the members, the
// rights and the proposals. [Client.HandOver] makes another replica the primary. [Session.Receipt] obtains a proof that
// a request was executed, which [VerifyReceipt] checks offline. Backups are in the package
// [github.com/pbft-go/pbft/client/pbftbackup].
//
// Every change begins as a [Plan], which includes a human-readable description. [Client.DryRun] asks the replicas what
// a plan would do, and [Client.Apply] carries it out. [Client.Grant], [Client.Reconfigure], [Client.Approve] and
// [Client.Withdraw] send the same requests without the checks and descriptions of a plan.
//
// # Connections
//
// A Client starts with a stream to every replica. All of its sessions share these streams, and requests that
// are waiting at the same time are sent together. While many are unanswered, new ones gather for up to 30 ms.
// A request goes to the primary first, and to all replicas if the primary appears to have lost it. One replica
// sends the full results, and the others send one digest per batch. If that replica is slow or fails, another
// one takes over.
//
// When a cluster has many clients with few requests in flight each, a Client keeps only its stream to the
// primary, and the other replicas vouch for the results through that stream; see [Streams].
//
// The connections go through the HTTP proxy in HTTPS_PROXY, unless NO_PROXY lists the replicas' hosts.
package pbftclient
