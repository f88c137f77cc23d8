//go:build linux

package contract

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// These are exit codes of pbft.
const (
	exitRefused     = 3
	exitUnknown     = 4
	exitNumberTaken = 6
	exitApplication = 8
)

// retryAdvice captures the flags that a command recommends after a timeout.
var retryAdvice = regexp.MustCompile(`repeat the command with: (.+)`)

// pbft runs a command on the job's operation. If it succeeds, the result is its output.
func (j *job) pbft(ctx context.Context, command, flags string) answer {
	args := []string{command, j.op, "--client", j.client(), "--timeout", j.timeout.String()}
	if !j.lab.NoKeys {
		args = append(args, "--key", keyFile)
	}

	p, err := j.lab.run(ctx, "pbft", append(args, strings.Fields(flags)...)...)
	if err != nil {
		return failure(err)
	}

	a := answer{Verdict: failed, Message: fmt.Sprintf("%s: %v: %s", p, p.Cmd.ProcessState, &p.Stderr)}
	a.exitCode = p.Cmd.ProcessState.ExitCode()
	switch a.exitCode {
	case 0, exitApplication:
		a.Verdict = executed
		a.refused = a.exitCode == exitApplication
		a.Result = p.Stdout.String()
	case exitNumberTaken:
		a.Verdict = never
	case exitUnknown:
		if advice := retryAdvice.FindStringSubmatch(p.Stderr.String()); advice != nil {
			a.Verdict = unknown
			a.Request = advice[1]
		}
	}
	return a
}

// submitCommand runs "pbft submit". It stores a request as the flags that identify it.
type submitCommand struct{ ownNumbers bool }

func (c submitCommand) prepare(ctx context.Context, j *job) answer {
	if c.ownNumbers {
		return answer{Verdict: unknown, Request: fmt.Sprint("--number ", j.lab.lastNumber.Add(1))}
	}

	signed := j.sign(ctx, "")
	if signed.Verdict == failed {
		return signed
	}
	flags, err := flagsOf(signed.Request)
	if err != nil {
		return failure(err)
	}
	return answer{Verdict: unknown, Request: flags}
}

func (c submitCommand) send(ctx context.Context, j *job) answer {
	flags := j.stored
	if flags == "" && c.ownNumbers {
		flags = c.prepare(ctx, j).Request
	}
	return j.pbft(ctx, "submit", flags)
}

// signCommand posts the output of "pbft sign" unchanged, as curl would. It stores a request as that output.
type signCommand struct{}

func (signCommand) prepare(ctx context.Context, j *job) answer { return j.sign(ctx, "") }

func (signCommand) send(ctx context.Context, j *job) answer {
	body := j.stored
	if body == "" {
		signed := j.sign(ctx, "")
		if signed.Verdict == failed {
			return signed
		}
		body = signed.Request
	}

	a := j.replica().submit(ctx, []byte(body))
	a.Request = body
	if !strings.HasPrefix(a.Message, "401 ") {
		return a
	}

	// The key has been replaced, so the same request needs a new signature.
	flags, err := flagsOf(body)
	if err != nil {
		return failure(err)
	}
	return j.sign(ctx, flags)
}

func (j *job) sign(ctx context.Context, flags string) answer {
	a := j.pbft(ctx, "sign", flags)
	if a.Verdict != executed {
		return answer{Verdict: failed, Message: a.Message}
	}
	return answer{Verdict: unknown, Request: a.Result}
}

// flagsOf returns the flags that identify a signed request.
func flagsOf(body string) (string, error) {
	var s submission
	if err := json.Unmarshal([]byte(body), &s); err != nil {
		return "", err
	}
	if s.Session == 0 {
		return fmt.Sprintf("--number %d", s.Number), nil
	}
	return fmt.Sprintf("--number %d --session %d", s.Number, s.Session), nil
}
