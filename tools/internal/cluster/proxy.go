package cluster

import (
	"bytes"
	"os/exec"
)

// OpenProxy makes a command of "pbft serve" serve everybody. A program that lacks the flag for that does so anyway.
func OpenProxy(serve *exec.Cmd) *exec.Cmd {
	const flag = "--allow-anonymous"
	help, _ := exec.Command(serve.Path, "serve", "--help").Output() // The caller will find that it cannot be started.
	if bytes.Contains(help, []byte(flag)) {
		serve.Args = append(serve.Args, flag)
	}
	return serve
}
