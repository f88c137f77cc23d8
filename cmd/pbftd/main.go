// Command pbftd runs one replica of a PBFT cluster, or all replicas of a
// configuration file in one process.
package main

import (
	"os"

	"github.com/pbft-go/pbft/cmd/internal/demo"
	"github.com/pbft-go/pbft/cmd/internal/standalone"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/command"
)

func main() {
	names := cli.As(os.Args[0], "cmd/pbftd", "cmd/pbft")
	os.Exit(command.Main(names, standalone.Command(names), demo.Command(names)))
}
