// Command server runs replicas, like pbftd. It lacks only the commands demo and etcd, which also need a client.
//
// PBFT itself is in [github.com/pbft-go/pbft/server/internal/consensus], and docs/internals/architecture.md explains
// the folders around it.
package main

import (
	"os"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/command"
)

func main() { os.Exit(command.Main(cli.As(os.Args[0], "server", "client"))) }
