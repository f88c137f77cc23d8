package supervisor

import (
	"os"
	"syscall"
)

func executable() (string, error) { return os.Executable() }

// adopt returns the attributes of the command's process.
func adopt() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// strays returns nothing, because this system does not keep track of processes that leave their group.
func strays(int) []int { return nil }
