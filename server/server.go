// Command server runs replicas, like pbftd. It lacks only the commands demo and etcd, which also need a client.
//
// PBFT itself is in [github.com/pbft-go/pbft/server/internal/consensus], and docs/internals/architecture.md explains
// the folders around it.
package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/command"
)

func main() {
	os.Exit(command.Main(cli.As(os.Args[0], "server", "client"), elsewhere("demo"), elsewhere("etcd")))
}

// elsewhere stands in for a command that only pbftd has, and says how to run that.
func elsewhere(name string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: "Not here, but in ./cmd/pbftd", DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return cli.Misused(fmt.Errorf("%s also needs a client, so run: go run -tags pebblegozstd ./cmd/pbftd %[1]s", name))
		},
	}
}
