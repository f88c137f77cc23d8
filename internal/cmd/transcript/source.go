package transcript

import (
	"fmt"
	"os"

	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/program/app"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// ReadProgram returns the source in a file, if it passes the same checks as a proposal.
func ReadProgram(file string) (string, error) {
	source, err := cli.ReadInput(file, os.Stdin, request.MaxProgram)
	if err != nil {
		return "", err
	}
	if len(source) > request.MaxProgram {
		return "", fmt.Errorf("%s has more than %d bytes, which is the limit for a program", file, request.MaxProgram)
	}

	if err := app.CheckFile(file, string(source)); err != nil {
		return "", err
	}
	return string(source), nil
}
