package pbftd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/etcd/snapshot"
)

// acceptOpenStore warns if importing a snapshot drops etcd's authentication. It asks whether to go on only on a
// terminal, because scripts must keep working.
func (p *program) acceptOpenStore(file string, accepted bool) error {
	// If the file is unreadable, the import itself fails, after it has checked its other arguments.
	if protected, _ := snapshot.HasAuthentication(file); !protected {
		return nil
	}

	p.warnAll([]string{"this etcd has authentication enabled, but its users and roles are not imported: " +
		"every caller will be able to read and write everything, with any password or none; " +
		"see docs/etcd-migration.md#users-and-roles"})

	if input, ok := p.stdin.(io.Writer); accepted || !ok || !cli.IsTerminal(input) {
		return nil
	}
	return p.confirmOpenStore()
}

func (p *program) confirmOpenStore() error {
	fmt.Fprint(p.stderr, "Import the data without its access control? [y/N] ")
	answer, _ := bufio.NewReader(p.stdin).ReadString('\n') // No answer means no.

	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return errors.New("nothing was imported; to accept the loss of authentication, answer yes or add --yes")
}
