// Package pbftclient is a client for a cluster of PBFT replicas. It accepts a result
// once f+1 replicas have confirmed it, so it need not trust any single one.
//
// A Client has a stream to every replica. Its sessions, one per client id, share the
// streams, and any number of requests may be in flight; waiting requests are sent in
// groups. A request goes to the primary, and to all replicas if no reply arrives in
// time. One replica sends full results, the others a digest per batch. If that replica
// is slow or fails, another one takes over. Where many programs have few requests in flight
// each, a Client keeps one stream only, on which the others vouch for the results: see Streams.
//
// Submit is all that most programs need; Start is for those with very many requests. An
// operation is executed at most once. If the context ends first, the error tells
// whether the operation was sent: ErrNotSent, or *UnknownError, whose outcome
// Session.Outcome returns later. The client itself never gives up on a request that was
// sent.
//
// Only one program at a time should use a client id. Numbers start from the clock and
// rise: a program that takes over a client id closes the numbers of its predecessor
// (ErrExpired). A Client without a client id uses a random one. Programs that share a
// client id use SubmitShared. Programs that choose numbers themselves, so that they can
// retry after a crash, use SubmitNumber.
//
// If replicas have keys, the Client trusts only those in the configuration. If clients
// have keys as well, it needs one of its own: see Options.Key.
package pbftclient
