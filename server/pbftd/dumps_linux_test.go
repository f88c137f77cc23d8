//go:build !quick

package pbftd_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/client/command"
	"github.com/pbft-go/pbft/internal/cli"
	server "github.com/pbft-go/pbft/server/command"
	"github.com/pbft-go/pbft/server/internal/apps"
)

// asProgram is the environment variable that names the program which a copy of this test is to run.
const asProgram = "PBFT_TEST_AS_PROGRAM"

// The kernel's own flag is checked, because where a dump would go is a setting of the whole machine.
func TestNoProgramCanDumpItsKeys(t *testing.T) {
	names := cli.As("pbft", "cmd/pbft", "cmd/pbftd")
	programs := map[string]func() int{
		"pbft":             func() int { return command.Main(names) },
		"pbftd":            func() int { return server.Main(names) },
		"a user's program": func() int { return server.MainWith(apps.Builtin[0]) },
	}

	if run := programs[os.Getenv(asProgram)]; run != nil {
		os.Args = []string{"program", "--version"}
		before, _ := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0)
		code := run()
		after, _ := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0)
		fmt.Printf("code %d, dumpable %d and then %d\n", code, before, after)
		return
	}

	for name := range programs {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), asProgram+"="+name)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "code 0, dumpable 1 and then 0") {
			t.Errorf("%s can dump its keys (%v):\n%s", name, err, out)
		}
	}
}
