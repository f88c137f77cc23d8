// Package diff is a differential test. It sends the same seeded requests to a new etcd and to a new cluster with keys,
// through its proxy, and compares all responses, errors and events.
//
//	go -C tools/etcd test ./diff                        two fixed seeds, as in CI's full tier
//	go -C tools/etcd test ./diff -seed 7                repeats a failure
//	go -C tools/etcd test ./diff -v -seed 0 -seeds 20   twenty new seeds, as in "make etcd-diff"
//
// A second test shows that the first one can fail. It compares etcd with another etcd whose messages are falsified, in
// a different way each time. The comments on normalize and generator say what is not compared.
package diff
