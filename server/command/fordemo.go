package command

import (
	"fmt"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/sandbox"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// This file has what "pbftd demo" needs from the server. That command also runs a client, so it lives in cmd.

// AppSettings returns the lines that the file of a new cluster needs for the built-in application that --app names.
func AppSettings(name string) ([]byte, error) {
	app, err := apps.Builtin.Find(name)
	if err != nil {
		return nil, cli.Misused(fmt.Errorf("--app must be one of %q, got %q", apps.Builtin.Names(), name))
	}
	return app.YAML(), nil
}

// MarkFounder lets a replica of a new cluster on this machine found it.
func MarkFounder(c *config.Config, index int) error {
	return storage.MarkFounder(c.ReplicaDir(index), c.Nodes[index].Key)
}

// ReadProgram returns the source in a file, if it passes the checks of a proposal in any language.
func ReadProgram(file string) (string, error) { return sandbox.ReadProgram(file) }
