package door

import (
	"net"

	"github.com/pbft-go/pbft/internal/net/oneport"
)

// A Port is a listener of a proxy.
type Port struct {
	net.Listener
	// TLS, if it is not nil, secures every connection. The ports of a proxy must share one.
	TLS *TLS
	// Shutter, if it is not nil, underlies Listener, and is to refuse connections while the proxy has lost the cluster.
	Shutter *Shutter
}

// Close closes the listeners of the ports. They may have been closed before.
func Close(ports []Port) {
	for _, p := range ports {
		p.Close()
	}
}

// split separates the gRPC and HTTP connections of a port.
func (d *Door) split(p Port, maxOpen, maxPending int) *oneport.Mux {
	o := oneport.Options{
		MaxOpen: maxOpen, Max: maxPending, MaxSource: maxPending, // Usually all callers have the same address.
		AcceptFailed: d.o.Monitor.AcceptFailed,
	}
	if p.TLS != nil {
		o.Secure = p.TLS.secure
	}
	if d.o.ReadsProxyLine {
		p.Listener = announcing{p.Listener}
	}
	return oneport.New(d.o.Monitor.Watch(p.Listener), o)
}
