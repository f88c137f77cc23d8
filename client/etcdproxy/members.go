package etcdproxy

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"net/url"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Clients connect to whatever the member list names, so the members are the operator's proxies, and never the replicas.
// Each proxy calls itself the leader, so that a client which looks for the leader stays with a proxy that works.

// memberID depends only on the URL, so that proxies with the same list agree on the ids.
func memberID(url string) uint64 {
	hash := fnv.New64a()
	fmt.Fprint(hash, url)
	return hash.Sum64()
}

// advertised returns the endpoints of all members.
func (o *Options) advertised() []string {
	if len(o.Advertised) == 0 {
		return []string{o.URL}
	}
	return o.Advertised
}

// hosts returns the names by which callers may address the proxy.
func (o *Options) hosts() []string {
	hosts := slices.Clone(o.Config.PublicHosts)
	for _, endpoint := range o.Advertised {
		if u, err := url.Parse(endpoint); err == nil && u.Port() != "" {
			hosts = append(hosts, u.Hostname())
		}
	}
	return hosts
}

// MemberList implements pb.ClusterServer.
func (p *proxy) MemberList(ctx context.Context, in *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if in.GetLinearizable() {
		if _, err := p.store.status(ctx); err != nil {
			return nil, err
		}
	}

	out := &pb.MemberListResponse{Header: p.header(0)} // etcd also omits the revision here.
	for _, endpoint := range p.o.advertised() {
		m := &pb.Member{ID: memberID(endpoint), Name: "pbft", PeerURLs: []string{endpoint}, ClientURLs: []string{endpoint}}
		if len(p.o.Advertised) > 1 {
			m.Name = fmt.Sprintf("pbft-%x", m.ID)
		}
		if endpoint == p.o.URL {
			m.Name = cmp.Or(p.o.MemberName, m.Name)
		}
		out.Members = append(out.Members, m)
	}
	return out, nil
}
