package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"net"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/statemachine"
)

// shout answers each operation with the same text in capitals.
type shout struct{}

func (shout) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		r.Add(bytes.ToUpper(op.Data))
	}
}

// This example runs a replica inside another program. To stay short, it has a cluster of one, on ports that the system
// chooses. A real program calls config.Load, leaves the listeners nil, and sets Options.KeyFile.
func Example() {
	check := func(err error) {
		if err != nil {
			log.Panic(err)
		}
	}
	public, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	peer, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	cfg, err := config.Parse("example", fmt.Appendf(nil,
		"nodes: [{host: 127.0.0.1, port: %d, peer_port: %d}]\nstate_machine: shout\ndurability: memory\n",
		public.Addr().(*net.TCPAddr).Port, peer.Addr().(*net.TCPAddr).Port))
	check(err)
	check(cfg.CheckAddresses(false)) // A cluster without keys must not be reachable from other machines.

	r, err := replica.New(replica.Options{Config: cfg, StateMachine: shout{}, PublicListener: public, PeerListener: peer})
	check(err)
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- r.Run(ctx) }()

	client, err := pbftclient.New(pbftclient.FromConfig(cfg))
	check(err)
	result, err := client.Submit(ctx, []byte("hello"))
	check(err)
	fmt.Printf("%s\n", result.Value)

	check(client.Close())
	stop()
	check(<-stopped)
	// Output: HELLO
}
