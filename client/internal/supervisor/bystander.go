//go:build linux || darwin

package supervisor

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"syscall"
)

// shell runs the bystander, and the scripts that name no interpreter.
var shell = "/bin/sh"

// bystanderLoop answers each line with an empty one, until its input ends. A trap can make read fail too.
const bystanderLoop = `while :; do trapped=; if read -r line; then echo; elif [ -z "$trapped" ]; then exit; fi; done`

// A bystander is an idle process in the holder's group, which reports the signals that it gets. Nothing else tells the
// holder whether a signal, such as that of Ctrl-C, has already reached the command.
//
// It is a shell, because a process with one thread handles a signal before it answers a later question. Besides, it is
// not among the processes that somebody finds by this program's name.
//
// The nil bystander sees nothing.
type bystander struct {
	cmd       *exec.Cmd
	questions io.Writer
	answers   *bufio.Scanner
}

// startBystander returns a bystander that is ready for signals, or nil if the system has no shell.
func startBystander() *bystander {
	script := bystanderLoop
	for _, s := range passedOn {
		script = fmt.Sprintf("trap 'trapped=1; echo %[1]d' %[1]d; %s", s, script)
	}

	cmd := &exec.Cmd{Path: shell, Args: []string{"sh", "-c", script}, Env: []string{}}
	questions, err := cmd.StdinPipe()
	if err != nil {
		return nil
	}
	answers, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		return nil
	}

	b := &bystander{cmd: cmd, questions: questions, answers: bufio.NewScanner(answers)}
	b.ask()
	return b
}

// ask returns the signals that the bystander has had since it was last asked. If it has died, there are none.
func (b *bystander) ask() (seen []syscall.Signal) {
	if b == nil {
		return nil
	}

	_ = b.cmd.Process.Signal(syscall.SIGCONT) // Somebody may have suspended the group, and resumed only the holder.
	_, _ = io.WriteString(b.questions, "\n")
	for b.answers.Scan() && b.answers.Text() != "" {
		if number, err := strconv.Atoi(b.answers.Text()); err == nil {
			seen = append(seen, syscall.Signal(number))
		}
	}
	return seen
}

func (b *bystander) dismiss() {
	if b != nil {
		_ = b.cmd.Process.Kill()
		_ = b.cmd.Wait()
	}
}
