package keys

import (
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/files"
)

// A protectedKey is the error for a key file that reveals only the public key.
type protectedKey struct {
	public    crypto.PublicKey
	encrypted []byte // encrypted is the private key in OpenSSH's format, or nil if the file has no private key.
}

func (p *protectedKey) Error() string {
	if p.encrypted == nil {
		return "holds only a public key, but the private key is needed here"
	}
	return "is protected by a passphrase, but a plain key is needed here; remove it with: ssh-keygen -p -f FILE"
}

// parseOpenSSH parses a private key as ssh-keygen writes it. The passphrase is nil unless the key is known to have one.
func parseOpenSSH(der, passphrase []byte) (ed25519.PrivateKey, error) {
	text := pem.EncodeToMemory(&pem.Block{Type: openSSHKey, Bytes: der})
	key, err := ssh.ParseRawPrivateKey(text)
	if passphrase != nil {
		key, err = ssh.ParseRawPrivateKeyWithPassphrase(text, passphrase)
	}
	if locked, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok && locked.PublicKey != nil {
		public, err := crypto.ParsePublicKey(string(ssh.MarshalAuthorizedKey(locked.PublicKey)))
		if err != nil {
			return nil, fmt.Errorf("the key is %w", err)
		}
		return nil, &protectedKey{public: public, encrypted: der}
	}
	if k, ok := key.(*ed25519.PrivateKey); ok && err == nil {
		return ed25519.NewKeyFromSeed(k.Seed()), nil
	}
	if passphrase != nil {
		return nil, fmt.Errorf("the passphrase does not open it (%w)", err)
	}
	return nil, errors.New("holds an SSH key that is damaged, or was not made by ssh-keygen -t ed25519")
}

// ReadPublic returns the public key of any key file. It needs neither a passphrase nor ssh-agent.
func ReadPublic(file string) (crypto.PublicKey, error) {
	key, err := ReadKey(file)
	if p, ok := errors.AsType[*protectedKey](err); ok {
		return p.public, nil
	}
	if err != nil {
		return nil, err
	}
	return Public(key), nil
}

// ReadSigner is like ReadClient, but also accepts a public key or an encrypted key, and then signs through ssh-agent.
// If the agent lacks an encrypted key, ReadSigner calls passphrase, unless that is nil.
func ReadSigner(file string, passphrase func(file string) ([]byte, error)) (key Signer, name string, err error) {
	key, name, err = ReadClient(file)
	if p, ok := errors.AsType[*protectedKey](err); ok {
		key, err = findInAgent(p.public)
		if err != nil && p.encrypted != nil && passphrase != nil {
			var secret []byte
			if secret, err = passphrase(file); err == nil {
				key, err = parseOpenSSH(p.encrypted, append([]byte{}, secret...))
			}
		}
		if err != nil { // The cause is not wrapped, because a missing socket must not look like a missing key file.
			err = fmt.Errorf("cannot sign with the key in %s: %s", file, err.Error())
		}
	}
	if err != nil {
		return nil, "", err
	}
	return key, name, nil
}

// Protect encrypts a client's plain key file in OpenSSH's format. If the file does not exist, Protect creates a key for
// the given name, which never reaches the disk unencrypted.
func Protect(file, name string, passphrase func(file string) ([]byte, error)) error {
	key, known, err := ReadClient(file)
	isNew := errors.Is(err, os.ErrNotExist)
	switch p, ok := errors.AsType[*protectedKey](err); {
	case ok && p.encrypted != nil:
		return fmt.Errorf("%s already has a passphrase, which \"ssh-keygen -p\" can change", file)
	case known == ReplicaName:
		return fmt.Errorf("%s is a replica's key, and a replica cannot ask for a passphrase; "+
			"to keep the key off the disk, use a secret manager (docs/keys.md)", file)
	case isNew:
		_, key, _ = ed25519.GenerateKey(nil) // The system's random source never fails.
		err = os.MkdirAll(filepath.Dir(file), 0o700)
	case err == nil:
		name = known
		file, err = filepath.EvalSymlinks(file) // Replacing a link would leave the plain key behind.
	}
	if err != nil {
		return err
	}
	secret, err := passphrase(file)
	if err != nil {
		return err
	}
	block, err := ssh.MarshalPrivateKeyWithPassphrase(key, name, secret)
	if err != nil {
		return err
	}
	text, err := withCertificate(pem.EncodeToMemory(block), name, key)
	if err != nil {
		return err
	}

	if isNew {
		return WriteNew(file, text, 0o600)
	}
	return files.Replace(file, files.Bytes(text))
}

// AdminFile returns the path of the administrator's key in dir: admin.pem, or admin.pub if only that exists.
func AdminFile(dir string) string {
	for _, name := range []string{"admin.pem", "admin.pub"} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return filepath.Join(dir, name)
		}
	}
	return filepath.Join(dir, "admin.pem")
}
