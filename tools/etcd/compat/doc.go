// Package compat runs programs that were written for etcd, unchanged, on a cluster with keys. Each of them runs twice:
// once while the primary is killed, and once while a replica lies.
//
// The tests run only if PBFT_COMPAT is set, as "make etcd-compat" does. docs/etcd.md lists the programs that they need.
package compat
