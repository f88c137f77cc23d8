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

	"github.com/pbft-go/pbft/internal/base/files"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

const (
	passphraseEnv = "PBFT_PASSPHRASE_FILE"
	maxPassphrase = 1024 // bytes
)

// ReadSigner reads a client's key file. If the key needs a passphrase, it reads the first line of the file that
// PBFT_PASSPHRASE_FILE names, or else asks on the terminal.
func ReadSigner(keyFile string) (keys.Signer, string, error) {
	var secret, undecoded []byte
	key, name, err := keys.ReadSigner(keyFile, func(string) (_ []byte, err error) {
		secret, undecoded, err = readPassphrase(keyFile)
		return secret, err
	})
	if err != nil && !bytes.Equal(secret, undecoded) {
		// Release 0.4 protected keys with the file's bytes as they were, including any byte-order mark.
		return keys.ReadSigner(keyFile, func(string) ([]byte, error) { return undecoded, nil })
	}
	return key, name, err
}

// readPassphrase returns a passphrase both in UTF-8 and as it was given.
func readPassphrase(keyFile string) (secret, undecoded []byte, err error) {
	var input []byte
	if file := os.Getenv(passphraseEnv); file != "" {
		input, err = ReadInput(file, os.Stdin, 4*maxPassphrase) // This leaves room for UTF-16.

		// The path is left out, because the variable may hold the passphrase itself.
		if cause, ok := errors.AsType[*os.PathError](err); ok {
			err = fmt.Errorf("%s must name a file that holds the passphrase: %w", passphraseEnv, cause.Err)
		}
	} else {
		input, err = askSecret("Passphrase for " + keyFile + ": ")
	}
	secret = firstLine(files.DecodeText(input))
	if err == nil && (len(secret) == 0 || len(secret) > maxPassphrase) {
		err = fmt.Errorf("the passphrase must have between 1 and %d bytes", maxPassphrase)
	}
	return secret, firstLine(input), err
}

func firstLine(text []byte) []byte {
	line, _, _ := bytes.Cut(text, []byte("\n"))
	return bytes.TrimSuffix(line, []byte("\r"))
}

// NewPassphrase returns the passphrase with which to protect a key, from the same sources as ReadSigner. It asks twice
// on a terminal, because a typing error would lose the key.
func NewPassphrase(keyFile string) ([]byte, error) {
	secret, _, err := readPassphrase(keyFile)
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
	fd := int(os.Stdin.Fd())
	out := os.Stderr
	if tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0); err == nil {
		defer func() { _ = tty.Close() }()
		fd = int(tty.Fd())
		out = tty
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
