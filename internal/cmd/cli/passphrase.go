package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"
)

const (
	passphraseEnv = "PBFT_PASSPHRASE_FILE"
	maxPassphrase = 1024 // bytes
)

// Passphrase returns the passphrase of a key file. It reads the first line of the file that PBFT_PASSPHRASE_FILE names,
// or else asks on the terminal.
func Passphrase(keyFile string) (secret []byte, err error) {
	if file := os.Getenv(passphraseEnv); file != "" {
		secret, err = ReadInput(file, os.Stdin, maxPassphrase)
		secret, _, _ = bytes.Cut(secret, []byte("\n"))
		secret = bytes.TrimSuffix(secret, []byte("\r"))
	} else {
		secret, err = askSecret("Passphrase for " + keyFile + ": ")
	}
	if err == nil && (len(secret) == 0 || len(secret) > maxPassphrase) {
		err = fmt.Errorf("the passphrase must have between 1 and %d bytes", maxPassphrase)
	}
	return secret, err
}

// NewPassphrase is like Passphrase, but asks twice on a terminal, because a typing error would lose the key.
func NewPassphrase(keyFile string) ([]byte, error) {
	secret, err := Passphrase(keyFile)
	if err != nil || os.Getenv(passphraseEnv) != "" {
		return secret, err
	}
	again, err := askSecret("Repeat the passphrase: ")
	if err == nil && !bytes.Equal(secret, again) {
		err = errors.New("the two passphrases differ, so nothing was changed")
	}
	return secret, err
}

// askSecret reads a line without echo. It prefers the terminal to standard input, which may hold an operation.
func askSecret(prompt string) ([]byte, error) {
	fd, out := int(os.Stdin.Fd()), os.Stderr
	if tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0); err == nil {
		defer func() { _ = tty.Close() }()
		fd, out = int(tty.Fd()), tty
	}
	state, err := term.GetState(fd)
	if err != nil {
		return nil, errors.New("there is no terminal to ask for the passphrase: use ssh-agent, or set " + passphraseEnv)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fmt.Fprint(out, prompt)
	defer fmt.Fprintln(out)
	var secret []byte
	done := make(chan struct{})
	go func() {
		defer close(done)
		secret, err = term.ReadPassword(fd)
	}()
	select {
	case <-done:
		return secret, err
	case <-ctx.Done():
		return nil, errors.Join(context.Cause(ctx), term.Restore(fd, state))
	}
}
