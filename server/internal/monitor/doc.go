// Package monitor watches a replica from outside the core, and has no influence on the protocol. It finds the peers
// that lie and the requests that keep waiting, and records the messages that the web page draws.
package monitor
