// Command client is the pbft command under its original name.
package main

import (
	"os"

	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/cmd/pbft"
)

func main() { os.Exit(pbft.Main(cli.As(os.Args[0], "client", "server"))) }
