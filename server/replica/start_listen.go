package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
)

// ownNode returns this replica's configuration entry with the address to listen on, and sets r.place. That is the
// address that the cluster has recorded, unless the file is newer (see movedTo).
func (r *Replica) ownNode() (config.Node, error) {
	node := r.file.Nodes[r.o.Index]
	known := r.known.Cluster()
	r.place = membership.Replica{Addr: node.Addr(), PeerAddr: node.PeerAddr()}
	to, moved := r.movedTo(known)
	if !moved {
		return node, nil
	}

	// If another host has taken over, this one stays where it is, because it only has to hand over the proof.
	if next, _ := r.nextKey(); r.isRetired(r.key) && next != to.Key {
		return node, nil
	}

	now, err := known.Config(r.cfg)
	if err != nil {
		return node, err
	}
	r.place = to
	r.log.Info("this replica has moved since the configuration file was written", "from", node.Addr(), "to", r.place.Addr)
	return now.Nodes[r.o.Index], nil
}

// movedTo returns the address at which the cluster expects this replica, if that is not r.place.
func (r *Replica) movedTo(known *membership.Cluster) (to membership.Replica, moved bool) {
	routes := known.Routes(r.o.Index)
	if len(routes) == 0 || (routes[0].Addr == r.place.Addr && routes[0].PeerAddr == r.place.PeerAddr) {
		return to, false
	}

	// If the replica holds the key that the file lists, and that key appears nowhere in the chain of proofs, then the file
	// is newer than the chain, and its address applies.
	if _, err := r.keyFor(r.file); err == nil && !known.Knows(r.file.Nodes[r.o.Index].Key) {
		return to, false
	}
	return routes[0], true
}

// listen opens the public port and the peer port, except where Options supplies a listener.
func (r *Replica) listen() error {
	node, err := r.ownNode()
	if err != nil || (r.o.PublicListener != nil && r.o.PeerListener != nil) {
		return err
	}

	for {
		err := r.openPorts(node)
		if !wait.IsLateAddress(err) || r.o.Await == nil || !r.o.Await(err) {
			return err
		}
	}
}

// openPorts makes one attempt to open the ports that are not open yet.
func (r *Replica) openPorts(node config.Node) error {
	addrs, err := listenAddresses(r.cfg.Listen, node.Host, lookup, r.log)
	if err != nil {
		return err
	}

	if r.o.PublicListener == nil {
		r.o.PublicListener, err = listenOn(addrs, node.Port, net.Listen, r.log)
		if err != nil {
			return fmt.Errorf("public port of replica %d: %w%s", r.o.Index, err,
				hint(err, "is another replica running? port and peer_port are set in the configuration"))
		}
	}

	if r.o.PeerListener == nil {
		r.o.PeerListener, err = listenOn(addrs, node.PeerPort, net.Listen, r.log)
		if err != nil {
			return fmt.Errorf("peer port of replica %d: %w%s", r.o.Index, err,
				hint(err, "set peer_port in the configuration if it is taken"))
		}
	}
	return nil
}

// hint returns advice about a port that could not be opened. taken is the advice for a port that is in use.
func hint(err error, taken string) string {
	if wait.IsLateAddress(err) {
		return " (the configured host is not an address of this machine: " +
			"unless the address is only late, check the replica's index; " +
			"in a container or behind address translation, set listen: 0.0.0.0)"
	}
	return " (" + taken + ")"
}

func lookup(host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil // The resolver would drop its zone.
	}
	return net.DefaultResolver.LookupNetIP(context.Background(), "ip", host)
}

// allAddresses stands for every address of this machine, IPv4 and IPv6.
var allAddresses = []netip.Addr{{}}

// listenAddresses returns the addresses to listen on for a replica that others reach as host. For localhost it returns
// only loopback addresses, which is what protects a cluster without keys.
func listenAddresses(
	listen, host string, lookup func(string) ([]netip.Addr, error), log *slog.Logger,
) ([]netip.Addr, error) {
	name := cmp.Or(listen, host)
	found, err := lookup(name)

	var loopback, others []netip.Addr
	for _, a := range found {
		a = a.Unmap()
		if a.IsLoopback() {
			loopback = append(loopback, a)
		} else {
			others = append(others, a)
		}
	}

	switch {
	case name == "localhost" && len(loopback) == 0: // not every container lists it in /etc/hosts
		loopback = []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	case name == "localhost":
	case err != nil:
		return nil, fmt.Errorf("cannot tell where to listen: %w (make the name resolve on this machine, "+
			"or set listen to an address, such as 0.0.0.0 for all of them)", err)
	case len(others) > 0 && others[0].IsUnspecified():
		return allAddresses, nil
	case len(others) > 0:
		return inOrder(others), nil
	case listen == "" && !config.IsLoopback(host): // Debian maps the machine's own name to 127.0.1.1
		log.Warn("listening on every address of this machine, because the host name resolves to loopback here; "+
			"set listen in the configuration to choose one address", "host", host, "is", loopback)
		return allAddresses, nil
	}

	if !config.IsLoopback(host) {
		log.Warn("listening on loopback only, so no other machine can reach this replica",
			"host", host, "listen", listen)
	}
	return inOrder(loopback), nil
}

// inOrder sorts the addresses, IPv4 first, and removes duplicates.
func inOrder(addrs []netip.Addr) []netip.Addr {
	slices.SortFunc(addrs, netip.Addr.Compare)
	return slices.Compact(addrs)
}

// listenOn opens a port on each of the addresses. It skips those that this machine does not have, and fails if the port
// cannot be opened on the first address that the machine does have.
func listenOn(
	addrs []netip.Addr, port int, open func(network, addr string) (net.Listener, error), log *slog.Logger,
) (net.Listener, error) {
	var all []net.Listener
	var failed error
	for _, a := range addrs {
		host := ""
		if a.IsValid() {
			host = a.String()
		}
		addr := net.JoinHostPort(host, strconv.Itoa(port))

		ln, err := open("tcp", addr)
		absent := wait.IsLateAddress(err) || platform.IsErrno(err, syscall.EAFNOSUPPORT)
		switch {
		case err == nil:
			all = append(all, ln)
		case len(all) == 0 && !absent:
			return nil, err
		case absent: // the name also resolves to other machines, or IPv6 is disabled
			failed = cmp.Or(failed, err)
		default:
			log.Warn("one of this replica's addresses is taken by another process", "addr", addr, "err", err)
		}
	}

	switch len(all) {
	case 0:
		return nil, failed
	case 1:
		return all[0], nil
	}
	return newMultiListener(all), nil
}

// multiListener accepts connections from several listeners.
type multiListener struct {
	all      []net.Listener
	accepted chan accepted
	closed   chan struct{}
	once     sync.Once
	wg       sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

func newMultiListener(all []net.Listener) *multiListener {
	l := &multiListener{all: all, accepted: make(chan accepted), closed: make(chan struct{})}
	for _, ln := range all {
		l.wg.Go(func() { l.acceptFrom(ln) })
	}
	return l
}

// acceptFrom forwards one listener's connections and errors to Accept. It does not back off after an error, because
// Accept's caller does.
func (l *multiListener) acceptFrom(ln net.Listener) {
	for {
		c, err := ln.Accept()
		select {
		case l.accepted <- accepted{conn: c, err: err}:
		case <-l.closed:
			if c != nil {
				_ = c.Close()
			}
			return
		}
	}
}

func (l *multiListener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *multiListener) Close() error {
	var errs []error
	l.once.Do(func() {
		close(l.closed)
		for _, ln := range l.all {
			errs = append(errs, ln.Close())
		}
		l.wg.Wait()
	})
	return errors.Join(errs...)
}

// Addr returns the address of the first listener.
func (l *multiListener) Addr() net.Addr { return l.all[0].Addr() }
