//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"net/url"

	"go.etcd.io/etcd/server/v3/embed"
)

// member is a node of the etcd cluster.
type member struct {
	Name               string
	Client, HTTP, Peer string // These are the URLs for gRPC clients, HTTP clients and other nodes.
	Cluster            string // Cluster lists the names and peer URLs of all nodes.
	Certificate        string // Certificate names the file for TLS, and is empty without TLS.
}

// quota is etcd's storage limit, in bytes. etcd keeps old values too, so with the default of 2 GB it would soon refuse
// puts.
const quota = 64 << 30

// runNode runs an etcd server with default settings, except for its addresses, TLS and the quota. It keeps its data in
// the working directory.
func runNode(arg string) error {
	var m member
	if err := json.Unmarshal([]byte(arg), &m); err != nil {
		return err
	}
	client, err1 := url.Parse(m.Client)
	http, err2 := url.Parse(m.HTTP)
	peer, err3 := url.Parse(m.Peer)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	c := embed.NewConfig()
	c.Name, c.Dir, c.InitialCluster, c.QuotaBackendBytes = m.Name, m.Name, m.Cluster, quota
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{*client}, []url.URL{*client}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{*peer}, []url.URL{*peer}
	// This sets --listen-client-http-urls, which gives HTTP its own port. If HTTP and gRPC share a TLS port, etcd serves
	// gRPC through net/http, which halves its speed.
	c.ListenClientHttpUrls = []url.URL{*http}
	if m.Certificate != "" {
		c.ClientTLSInfo, c.PeerTLSInfo = mutualTLS(m.Certificate), mutualTLS(m.Certificate)
	}
	server, err := embed.StartEtcd(c)
	if err != nil {
		return err
	}
	return <-server.Err()
}
