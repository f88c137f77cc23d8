package sandbox

import (
	"fmt"
	"os"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/program"
)

// ReadProgram returns the source in a file, if it passes the checks of a proposal in any language.
func ReadProgram(file string) (string, error) {
	source, err := cli.ReadInput(file, os.Stdin, request.MaxProgram)
	if err != nil {
		return "", err
	}
	if len(source) > request.MaxProgram {
		return "", fmt.Errorf("%s has more than %d bytes, which is the limit for a program", file, request.MaxProgram)
	}

	if err := program.CheckFileEarly(file, string(source)); err != nil {
		return "", err
	}
	return string(source), nil
}

// LanguageFor returns the language in which to deploy a source: the chosen one or, if that is nil, the one that a
// cluster would use. It fails unless the source is valid in that language.
func (p *Player) LanguageFor(file, source string, chosen *uint64) (uint64, error) {
	language := p.Sandbox.LanguageFor(source)
	if chosen != nil {
		language = *chosen
	}
	return language, program.CheckFile(file, source, language)
}
