// Command server is pbftd under its original name.
package main

import (
	"os"

	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/cmd/demo"
	"github.com/pbft-go/pbft/internal/cmd/pbftd"
	"github.com/pbft-go/pbft/internal/cmd/standalone"
)

func main() {
	names := cli.As(os.Args[0], "server", "client")
	os.Exit(pbftd.Main(names, standalone.Command(names), demo.Command(names)))
}
