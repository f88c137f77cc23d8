// Package diff is a differential test. It sends the same seeded requests to a new etcd and to a new cluster with keys,
// through its proxy, and compares all responses, errors and events.
//
//	go -C tools/etcd test ./diff                        one fixed seed, as in CI
//	go -C tools/etcd test ./diff -seed 7                repeats a failure
//	go -C tools/etcd test ./diff -v -seed 0 -seeds 20   twenty new seeds, as in "make etcd-diff"
//
// A second test shows that the first can fail: it compares etcd with an etcd whose messages are falsified, in a
// different way each time. The function normalize and the type generator say what is not compared.
package diff
