// Command client is the pbft command under its original name.
package main

import (
	"os"

	"github.com/pbft-go/pbft/client/command"
	"github.com/pbft-go/pbft/internal/cli"
)

func main() { os.Exit(command.Main(cli.As(os.Args[0], "client", "server"))) }
