// Package keys manages the keys of replicas and clients, and the ways in which each proves that it holds its key.
// Replicas and Go clients trust pinned keys only, and ignore certificate authorities, names and dates.
//
// The files are:
//   - keyfile.go reads and writes private key files, and mode.go checks their permissions.
//   - managed.go handles key files that a secret manager provides.
//   - protected.go, agent.go and signer.go handle keys that have a passphrase, or are held outside the process.
//   - pem.go is a lenient PEM reader.
//   - certificate.go makes the self-signed certificates that carry public keys in TLS.
//   - public.go makes and checks the certificates of the public port, which other TLS libraries must accept.
//   - renewed.go reloads a certificate that the operator provides.
//   - tls.go provides TLS settings that trust only the given keys.
//   - throttle.go limits the cost of TLS handshakes.
//   - token.go implements tokens, for clients that cannot present a certificate.
package keys

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/files"
)

const (
	privateKey  = "PRIVATE KEY" // PKCS#8
	openSSHKey  = "OPENSSH PRIVATE KEY"
	certificate = "CERTIFICATE"

	// maxKeyFile is the maximum size of a key file, in bytes. A key takes 119 bytes, and a certificate about 500 more.
	maxKeyFile = 64 << 10
)

const (
	makeOne = "generate one with: openssl genpkey -algorithm ed25519"

	// restoreIt is the advice for a damaged file. A new key would not help, since the cluster
	// knows only the old one.
	restoreIt = "restore the file from its backup; if there is none, " +
		"the key is lost, and an administrator has to replace it in the cluster"
)

// ReplicaName is the name in the certificate of a replica's key file.
const ReplicaName = "replica"

// Next is the suffix of the file that holds a replica's next key.
const Next = ".next"

// FounderKey is the name of a replica's key file if the key was generated before the replica had an index.
const FounderKey = "replica.pem"

// ReplicaKey returns the usual name of a replica's key file.
func ReplicaKey(index int) string { return fmt.Sprintf("replica-%d.pem", index) }

// ReadKey reads a private key from a file. It refuses a file that other users can read.
func ReadKey(name string) (ed25519.PrivateKey, error) {
	key, _, err := ReadClient(name)
	return key, err
}

// readSecret reads a file, and refuses it if it holds only a public key, or if other users have access to it.
func readSecret(name string) ([]byte, error) {
	if err := escape.CheckPath(name); err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}

	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("key file: %w", escape.RedactError(err))
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("key file %s is not a regular file", name)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxKeyFile+1))
	if err != nil {
		return nil, fmt.Errorf("key file: %w", err)
	}
	if public, err := crypto.ParsePublicKey(string(text)); err == nil {
		return nil, fmt.Errorf("key file %s: %w", name, &protectedKey{public: public})
	} else if filepath.Ext(name) == ".pub" && !errors.Is(err, crypto.ErrPrivateKey) {
		return nil, fmt.Errorf("key file %s: the key is %w", name, err)
	}

	// Whoever has named the wrong file must not be told to take away others' access to it.
	if err := checkMode(name, info); err != nil && len(Blocks(text)) > 0 {
		return nil, err
	}
	return text, nil
}

// parseKey finds the only private key in a PEM file. Certificates and text around it
// are allowed.
func parseKey(text []byte) (ed25519.PrivateKey, error) {
	if len(text) > maxKeyFile {
		return nil, fmt.Errorf("is larger than the limit of %d bytes", maxKeyFile)
	}
	var found ed25519.PrivateKey
	var other string
	for _, block := range Blocks(text) {
		if block.Type != privateKey && block.Type != openSSHKey {
			other = block.Type
			continue
		}
		der, err := block.Bytes()
		if err != nil {
			return nil, fmt.Errorf("holds a damaged private key (%w): %s", err, restoreIt)
		}
		key, err := x509.ParsePKCS8PrivateKey(der)
		if block.Type == openSSHKey {
			if key, err = parseOpenSSH(der, nil); err != nil {
				return nil, err
			}
		}
		if err != nil {
			return nil, fmt.Errorf("holds a damaged private key (%w): %s", err, restoreIt)
		}
		k, ok := key.(ed25519.PrivateKey)
		if !ok {
			return nil, fmt.Errorf("holds %s key instead of an Ed25519 key: %s", crypto.KindOfKey(key), makeOne)
		}
		if found != nil {
			return nil, errors.New("holds two private keys: remove one of them")
		}
		found = k
	}
	switch {
	case found != nil:
		return found, nil
	case other == "ENCRYPTED "+privateKey:
		return nil, errors.New("is protected by a passphrase in a format other than OpenSSH's; remove it with " +
			`"openssl pkey -in FILE -out NEWFILE", and protect a client's key with "pbft key --protect NEWFILE"`)
	case other != "":
		return nil, fmt.Errorf("holds %q instead of %q: %s", other, privateKey, makeOne)
	}
	return nil, errors.New("holds no PEM-encoded private key, so it is damaged or is the wrong file: " + restoreIt)
}

// MakeKey writes a new private key to a file that only its owner can read. It fails if the file exists, because an
// overwritten key cannot be recovered.
func MakeKey(name string) (ed25519.PrivateKey, error) { return MakeClient(name, "") }

// MakeReplicaKey is like MakeKey, but for a replica. Like a client's file, the file also contains a certificate, so
// that the operator can present the key to the replica with curl --cert.
func MakeReplicaKey(name string) (ed25519.PrivateKey, error) { return MakeClient(name, ReplicaName) }

func pemOfKey(key ed25519.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: privateKey, Bytes: der}), nil
}

// WriteNew writes text to a file that must not exist yet, and syncs it. The file must survive a power failure, because
// something derived from it, such as a public key, may already be in use elsewhere.
func WriteNew(name string, text []byte, mode os.FileMode) error {
	if err := escape.CheckPath(name); err != nil {
		return err
	}
	return files.Create(name, mode, files.Bytes(text))
}

// MakeClient is like MakeKey, but for a client. Unless name is empty, the file also contains a certificate with that
// name, so that curl --cert accepts it.
func MakeClient(file, name string) (ed25519.PrivateKey, error) {
	if err := checkPlace(file); err != nil {
		return nil, err
	}

	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	text, err := pemOfKey(key)
	if err != nil {
		return nil, err
	}
	text, err = withCertificate(text, name, key)
	if err != nil {
		return nil, err
	}
	return key, WriteNew(file, text, 0o600)
}

// withCertificate returns the text of a client's key, followed by a certificate unless name is empty.
func withCertificate(text []byte, name string, key ed25519.PrivateKey) ([]byte, error) {
	if name == "" {
		return text, nil
	}

	c, err := ClientCertificate(key, name)
	if err != nil {
		return nil, err
	}
	return append(text, PEM(c.Certificate[0])...), nil
}

// NameOfFile returns the name of the client that a key file is named after.
func NameOfFile(file string) string {
	return strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
}

// ImpliedName is like NameOfFile, but returns "" for a plain PKCS#8 key. Such files may predate the convention, so
// their names mean nothing.
func ImpliedName(file string) string {
	if text, _ := readSecret(file); strings.Contains(string(text), "BEGIN "+privateKey) {
		return ""
	}
	return NameOfFile(file)
}

// ReadClient reads a client's plain key, and the name in its certificate, if there is one. For a key with a passphrase,
// it returns the name together with the error.
func ReadClient(file string) (key ed25519.PrivateKey, name string, err error) {
	text, err := readSecret(file)
	if err != nil {
		return nil, "", err
	}
	key, err = parseKey(text)
	if err == nil {
		return key, nameIn(text, Public(key)), nil
	}
	if p, ok := errors.AsType[*protectedKey](err); ok {
		name = nameIn(text, p.public)
	}
	return nil, name, fmt.Errorf("key file %s: %w", file, err)
}

// nameIn returns the name in the certificate that a key file has for its key, or "" if it has none.
func nameIn(text []byte, key crypto.PublicKey) (name string) {
	for _, block := range Blocks(text) {
		der, err := block.Bytes()
		if block.Type != certificate || err != nil {
			continue
		}
		if c, err := x509.ParseCertificate(der); err == nil && key.Equal(c.PublicKey) {
			name = c.Subject.CommonName
		}
	}
	return name
}
