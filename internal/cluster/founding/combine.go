package founding

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Combine is like file.WithShared, but keeps the file's address for each replica that has none in the settings. A
// cluster records addresses only with its first change.
func Combine(file *config.Config, settings []byte) (*config.Config, error) {
	c, err := file.WithShared(settings)
	if err != nil {
		return nil, err
	}
	values := rules.ValuesOf(settings)
	for i, own := range file.Nodes[:min(len(file.Nodes), len(c.Nodes))] {
		if n := &c.Nodes[i]; !n.Removed && !own.Removed && values[fmt.Sprintf("nodes[%d].host", i)] == "" {
			n.Host = own.Host
			n.Port = own.Port
			n.PeerPort = own.PeerPort
		}
	}
	return c, nil
}
