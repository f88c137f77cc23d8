// Package pbftd builds a complete server program around your application:
//
//	func main() {
//		pbftd.Main(pbftd.Application{
//			Name: "ledger",
//			New:  func() statemachine.StateMachine { return ledger.New() },
//		})
//	}
//
// The program has the flags and commands of pbftd itself. It runs one replica or all of them, founds clusters, manages
// keys, checks, compares, seals and restores data, writes logs and handles signals. The ordinary pbft command serves as
// its client. docs/application.md walks through an example.
//
// To run a replica inside a program that has a command line of its own, use package replica instead.
package pbftd

import (
	"os"

	"github.com/pbft-go/pbft/server/command"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/statemachine"
)

// An Application describes what the program replicates.
type Application struct {
	// Name identifies the application. It is the value of state_machine in the configuration. The program writes it into
	// the file of every new cluster, and refuses to run a cluster whose file names another application.
	Name string

	// New returns a new instance of the application. It may be called several times in one process, for example once for
	// each replica under --all, so instances must not share mutable data. If the application implements
	// [statemachine.Versioned], new clusters begin with its newest version.
	New func() statemachine.StateMachine

	// Settings optionally lists configuration keys and values to write into the file of a new cluster, such as
	// "max_state_bytes": "4 GiB".
	Settings map[string]string
}

// Main runs the command line in os.Args, and then ends the process with one of the exit codes that "help all"
// lists.
func Main(app Application) {
	os.Exit(command.MainWith(apps.App(app)))
}
