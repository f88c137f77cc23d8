package command

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
)

// This file holds the flags that identify an earlier request, and the advice that recommends them.

// retryJSON holds what identifies a request besides its client id and number.
type retryJSON struct {
	Session uint64 `json:"session,omitempty"` // Session is the --session with which to ask about an unknown outcome.
	Since   uint64 `json:"since,omitempty"`   // Since is the --since to go with it.
}

// defineRetryFlags adds --session and --since.
func defineRetryFlags(fs *pflag.FlagSet, session, since *uint64) {
	fs.Uint64Var(session, "session", 0, "the `SESSION` of an earlier request, which tells it from others with its number")
	fs.Uint64Var(since, "since", 0, "a `BATCH` that was executed before that request was first sent")
}

// checkSince refuses --since for a bare number, which an earlier program may have executed at any time.
func checkSince(session, since uint64) error {
	if since != 0 && session == 0 {
		return cli.Misused(errors.New("--since needs the --session that was printed with it"))
	}
	return nil
}

// sessionFlags returns the flags of defineRetryFlags for a request, each with a leading space.
func sessionFlags(id pbftclient.RequestID) string {
	var flags string
	if id.Session != 0 {
		flags += fmt.Sprintf(" --session %d", id.Session)
	}
	if id.Since != 0 {
		flags += fmt.Sprintf(" --since %d", id.Since)
	}
	return flags
}

// retryFlags returns the flags with which a command repeats a request.
func retryFlags(id pbftclient.RequestID) string {
	return fmt.Sprintf("--client %s --number %d%s", escape.ShellWord(id.Client), id.Number, sessionFlags(id))
}

// howToRetry extends the error of a command that accepts --number with advice.
func (p *program) howToRetry(err error, client string, o *submitOptions) error {
	unknown, isUnknown := errors.AsType[*pbftclient.UnknownError](err)

	switch {
	case isUnknown && o.key != "":
		return fmt.Errorf("%w\nrepeat the command; its --%s keeps the operation from being executed twice", err, keyFlag)
	case isUnknown && !o.read:
		return fmt.Errorf("%w\nto retry without executing it twice, repeat the command with: %s",
			err, retryFlags(unknown.ID()))
	case errors.Is(err, pbftclient.ErrNumberReused) && o.session != 0:
		return fmt.Errorf("%w, and this one was not executed\nto send it as a new request, repeat the command without "+
			"--number, --session and --since", err)
	case errors.Is(err, pbftclient.ErrNumberReused):
		return fmt.Errorf("%w, and this one was not executed\n\"%s\" shows what became of the number",
			err, p.line("outcome", client, o.number))
	case errors.As(err, new(*pbftclient.RefusedError)) && o.session != 0:
		return fmt.Errorf("%w\nan earlier attempt may have been executed, so keep --number and --session when you retry", err)
	}
	return p.howToFindOut(err)
}

// howToFindOut extends an error that leaves a request's outcome open with advice.
func (p *program) howToFindOut(err error) error {
	if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); ok {
		return fmt.Errorf("%w\n\"%s%s\" shows what became of it",
			err, p.line("outcome", unknown.Client, unknown.Number), sessionFlags(unknown.ID()))
	}
	if errors.Is(err, pbftclient.ErrExpired) {
		return fmt.Errorf("%w\nthe replicas can tell only if clients have keys and the history reaches back far enough; "+
			"check the application's state, because sending it again can execute it twice", err)
	}
	return err
}
