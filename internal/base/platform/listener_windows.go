package platform

import "net"

// HasBacklog cannot tell on Windows whether connections are waiting to be accepted.
func HasBacklog(net.Listener) bool { return false }
