package supervisor

import (
	"os"
	"syscall"
)

func executable() (string, error) { return os.Executable() }

// adoptOrphans reports that this system cannot keep track of a process's descendants.
func adoptOrphans() bool { return false }

func commandAttributes() *syscall.SysProcAttr { return new(syscall.SysProcAttr) }

func descendants() []process { return nil }
