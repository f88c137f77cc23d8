// Package faults tests etcd's API, through etcd's own Go client, while replicas and proxies fail or lie.
//
// Clients call concurrently, and Porcupine checks that their history is linearizable. Watches must report exactly the
// changes of that history, and the locks, elections and transactional memory of clientv3's concurrency package must
// keep their promises. Each fault lasts for a number of calls, not for a time, so the tests pass on a machine of any
// speed. PBFT_LONG=1 makes them longer.
package faults
