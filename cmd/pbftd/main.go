// Command pbftd runs one replica of a PBFT cluster, or all replicas of a
// configuration file in one process.
package main

import (
	"os"

	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/cmd/demo"
	"github.com/pbft-go/pbft/internal/cmd/pbftd"
	"github.com/pbft-go/pbft/internal/cmd/standalone"
)

func main() {
	names := cli.As(os.Args[0], "cmd/pbftd", "cmd/pbft")
	os.Exit(pbftd.Main(names, standalone.Command(names), demo.Command(names)))
}
