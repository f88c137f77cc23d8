// Command pbft is the client of a PBFT cluster. It submits operations, inspects and administers the cluster, and
// benchmarks it.
package main

import (
	"os"

	"github.com/pbft-go/pbft/client/command"
	"github.com/pbft-go/pbft/internal/cli"
)

func main() { os.Exit(command.Main(cli.As(os.Args[0], "cmd/pbft", "cmd/pbftd"))) }
