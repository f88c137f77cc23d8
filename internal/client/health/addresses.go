package health

import "github.com/pbft-go/pbft/internal/cluster/founding"

// mixedAddresses explains why a replica on another host never joins a cluster that began on one machine. It is only a
// warning, because tunnels can make such addresses work.
func mixedAddresses(c *Cluster) Problem {
	if c.shared == nil || !founding.MixesAddresses(c.shared) {
		return none
	}
	return warning("mixed_addresses", founding.MixedAddresses)
}
