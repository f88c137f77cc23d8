// Package search finds things in a replica's history, which has no index on disk: the batch of an old request, and the
// batches in which a prefix has changed.
package search
