// Package mixed tests that the proxy and the client of the last release work with the current replicas, and the other
// way round. An upgrade replaces the programs one at a time, so a cluster meets both combinations.
//
// The tests need Linux. The environment variable PBFT_RELEASE_BIN must name a directory with the release's pbft and
// pbftd, or they are skipped.
package mixed
