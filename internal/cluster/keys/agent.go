package keys

import (
	"bytes"
	gocrypto "crypto"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/pbft-go/pbft/crypto"
)

const (
	// agentTimeout limits one exchange with ssh-agent. It leaves the user time to enter a PIN.
	agentTimeout = time.Minute

	// maxAgentMessage is the size of the largest message to sign. OpenSSH hangs up on a request above 256 KiB.
	maxAgentMessage = 255 << 10
)

// An agentKey is a key that ssh-agent holds. Each signature has its own connection, so the agent may restart.
type agentKey struct {
	socket string
	public crypto.PublicKey
}

// findInAgent returns a Signer for a key that the user's ssh-agent holds.
func findInAgent(public crypto.PublicKey) (Signer, error) {
	k := agentKey{socket: os.Getenv("SSH_AUTH_SOCK"), public: public}
	if k.socket == "" {
		return nil, errors.New("SSH_AUTH_SOCK is not set: start ssh-agent, and add the private key with ssh-add")
	}
	return k, k.call(func(a agent.Agent, key ssh.PublicKey) error {
		held, err := a.List()
		if err == nil && !slices.ContainsFunc(held, func(h *agent.Key) bool { return bytes.Equal(h.Blob, key.Marshal()) }) {
			return fmt.Errorf("it is locked, or lacks the key %s: add the key with ssh-add", ssh.FingerprintSHA256(key))
		}
		return err
	})
}

func (k agentKey) call(f func(agent.Agent, ssh.PublicKey) error) error {
	conn, err := net.Dial("unix", k.socket)
	if err == nil {
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(agentTimeout))
		key, _ := ssh.NewPublicKey(k.public) // This cannot fail for an Ed25519 key.
		err = f(agent.NewClient(conn), key)
	}
	if err != nil {
		return fmt.Errorf("ssh-agent: %w", err)
	}
	return nil
}

func (k agentKey) Public() gocrypto.PublicKey { return k.public }

func (k agentKey) Sign(_ io.Reader, message []byte, _ gocrypto.SignerOpts) (signature []byte, err error) {
	if len(message) > maxAgentMessage {
		return nil, fmt.Errorf("the request has %d bytes, but ssh-agent signs at most %d: "+
			"unset SSH_AUTH_SOCK, and use the private key's file", len(message), maxAgentMessage)
	}
	err = k.call(func(a agent.Agent, key ssh.PublicKey) error {
		s, err := a.Sign(key, message)
		if err != nil {
			return fmt.Errorf("the key was removed, or its use was not confirmed (%w)", err)
		}
		signature = s.Blob
		return nil
	})
	return signature, err
}
