// Package compat runs programs that were written for etcd, unchanged, on a cluster with keys. Each of them runs twice:
// once while the primary is killed, and once while a replica lies. It also runs the test suites of etcd and Kubernetes.
//
// The tests run only if PBFT_COMPAT is set, as "make etcd-compat" does. tools/etcd/README.md lists what they need.
package compat
