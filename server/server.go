// Command server is pbftd under its original name.
package main

import (
	"os"

	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/cmd/demo"
	"github.com/pbft-go/pbft/internal/cmd/pbftd"
)

func main() {
	names := cli.As(os.Args[0], "server", "client")
	os.Exit(pbftd.Main(names, demo.Command(names)))
}
