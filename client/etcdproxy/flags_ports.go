package etcdproxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

func parseAll(
	texts []string, certified bool, parse func(string, bool) (door.Address, error),
) (all []door.Address, err error) {
	for _, text := range texts {
		a, err := parse(strings.TrimSpace(text), certified)
		if err != nil {
			return nil, err
		}
		if !isRepeated(a, all) {
			all = append(all, a)
		}
	}
	return all, nil
}

// isRepeated reports whether an address is among the others. Port 0 stands for a new port each time.
func isRepeated(a door.Address, others []door.Address) bool {
	return slices.Contains(others, a) && (a.Network == "unix" || !strings.HasSuffix(a.Addr, ":0"))
}

// parseAPI parses the addresses of etcd's API. Certificates normally apply to sockets too. But if some URL asks for TLS
// by its scheme, then the list is written as for etcd, where unix:// means plaintext.
func (f *Flags) parseAPI(texts []string, certified bool) ([]door.Address, error) {
	explicit := slices.ContainsFunc(texts, func(text string) bool {
		scheme, _, _ := strings.Cut(strings.TrimSpace(text), ":")
		return scheme == "https" || scheme == "unixs"
	})
	return parseAll(texts, certified, func(text string, certified bool) (door.Address, error) {
		plain := explicit && strings.HasPrefix(text, "unix://")
		return door.ParseAddress(text, certified && !plain)
	})
}

// isOpenSocket reports whether an address is a socket that does not require the proxy's TLS.
func (f *Flags) isOpenSocket(a door.Address) bool {
	return f.tls != nil && a.Network == "unix" && !a.Secure
}

func (f *Flags) checkAddresses() (err error) {
	certified := f.certificates.CertFile != ""
	f.api, err = f.parseAPI(slices.Concat(f.Listen, f.listenHTTP), certified)
	switch {
	case err != nil:
		return err
	case len(f.Listen) == 0:
		return fmt.Errorf("--%s needs at least one URL, such as http://127.0.0.1:2379", ListenFlag)
	case certified && !slices.ContainsFunc(f.api, func(a door.Address) bool { return a.Secure }):
		return fmt.Errorf("%q asks for plaintext, but certificates are given: use https", f.Listen[0])
	}
	if f.ready, err = f.parseAPI(f.listenReady, certified); err != nil {
		return fmt.Errorf("--%s: %w", readyFlag, err)
	}
	if i := slices.IndexFunc(f.ready, func(a door.Address) bool { return isRepeated(a, f.api) }); i >= 0 {
		return fmt.Errorf("--%s needs addresses of its own, but %s is already served: choose another port",
			readyFlag, f.ready[i].Addr)
	}

	if f.probes, err = parseAll(f.listenProbes, certified, door.ParseProbeAddress); err != nil {
		return fmt.Errorf("--%s: %w", probesFlag, err)
	}
	// The ports of the API serve the probes anyway.
	f.probes = slices.DeleteFunc(f.probes, func(a door.Address) bool { return isRepeated(a, f.api) })

	var distinct []string
	for _, text := range f.options.Advertised {
		text = strings.TrimSuffix(strings.TrimSpace(text), "/")
		if err := checkAdvertised(text); err != nil {
			return fmt.Errorf("--advertise-client-urls: cannot use %q: %w", text, err)
		}
		if !slices.Contains(distinct, text) {
			distinct = append(distinct, text)
		}
	}
	f.options.Advertised = distinct
	return nil
}

func checkAdvertised(text string) error {
	u, err := url.Parse(text)
	isWeb := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "" &&
		text == u.Scheme+"://"+u.Host && u.Port() != "" && u.Port() != "0"
	if !isWeb && !strings.HasPrefix(text, "unix:") && !strings.HasPrefix(text, "unixs:") {
		return errors.New("a URL must consist of a scheme, a host and a port, such as https://etcd.example.org:2379")
	}
	_, err = door.ParseProbeAddress(text, true)
	return err
}

// A Proxy is a proxy whose ports are open. Its caller must set the options that describe the cluster, and the logger.
type Proxy struct {
	Options
	// Endpoints holds the URLs of the ports for etcd's API.
	Endpoints []string
	// Key is the key of the proxy's client, or nil if clients have no keys.
	Key keys.Signer

	ports   []door.Port
	guessed bool // guessed is set if the member list may name an address that callers cannot use.
}

// Open opens all ports with the given function, which is usually net.Listen.
func (f *Flags) Open(listen func(network, addr string) (net.Listener, error)) (p *Proxy, err error) {
	p = &Proxy{Options: f.options}
	if p.ports, err = f.open(slices.Concat(f.api, f.ready), len(f.ready), listen); err != nil {
		return nil, err
	}
	if p.Probes, err = f.OpenProbes(listen); err != nil {
		p.Close()
		return nil, err
	}
	for i, a := range f.api {
		p.Endpoints = append(p.Endpoints, a.URL(p.ports[i]))
	}
	if len(p.Advertised) > 0 {
		p.URL = ownURL(p.Advertised, p.Endpoints)
		p.guessed = slices.ContainsFunc(p.Advertised, isUnspecified)
	} else {
		p.URL = p.Endpoints[0]
		p.guessed = (len(f.Listen) > 1 && len(f.api) > 1) || isUnspecified("//"+p.ports[0].Addr().String())
	}
	return p, nil
}

// OpenProbes opens only the ports for probes.
func (f *Flags) OpenProbes(listen func(network, addr string) (net.Listener, error)) ([]door.Port, error) {
	return f.open(f.probes, 0, listen)
}

// open opens a port for each address. The last few, whose number is shuttered, can refuse connections for a while.
func (f *Flags) open(
	addresses []door.Address, shuttered int, listen func(network, addr string) (net.Listener, error),
) (ports []door.Port, err error) {
	for i, a := range addresses {
		var port door.Port
		if i < len(addresses)-shuttered {
			port.Listener, err = a.Listen(listen)
		} else {
			port.Shutter, err = door.NewShutter(func() (net.Listener, error) { return a.Listen(listen) })
			port.Listener = port.Shutter
		}
		if err != nil {
			door.Close(ports)
			return nil, err
		}

		if a.Secure {
			port.TLS = f.tls
		}
		ports = append(ports, port)
	}
	return ports, nil
}

func isUnspecified(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && net.ParseIP(u.Hostname()).IsUnspecified()
}

// ownURL returns the first advertised URL at which the proxy listens, or else the first with its port, or the first of
// all. Some clients look for the member that has answered them, so the proxy must be in its own list even behind a load
// balancer.
func ownURL(advertised, endpoints []string) string {
	i := slices.IndexFunc(advertised, func(u string) bool { return slices.Contains(endpoints, u) })
	if i < 0 {
		port := endpoints[0][strings.LastIndex(endpoints[0], ":"):]
		i = slices.IndexFunc(advertised, func(u string) bool { return strings.HasSuffix(u, port) })
	}
	return advertised[max(0, i)]
}

// Close closes the ports.
func (p *Proxy) Close() { door.Close(slices.Concat(p.ports, p.Probes)) }

// Serve runs the proxy until ctx ends, and closes the ports. See Serve.
func (p *Proxy) Serve(ctx context.Context) error {
	if p.guessed {
		p.Logger.Warn("the advertised address is a guess or a wildcard, and clients that discover endpoints may fail "+
			"to reach it; list the URLs that they use with --advertise-client-urls", "url", p.URL)
	}

	if p.Users != nil {
		if err := p.Users.Bind(ctx, p.Config.ClusterID, p.Key, p.Logger); err != nil {
			p.Close()
			return err
		}
	}

	door.CollectRarely()
	return Serve(ctx, p.ports, p.Options)
}
