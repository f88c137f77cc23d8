package users

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// FirstUser is the name of the user that Create lists.
const FirstUser = "app"

// SecretFile returns the file in which Create leaves the password for a file of users.
func SecretFile(path string) string { return strings.TrimSuffix(path, filepath.Ext(path)) + ".secret" }

// CurlFile returns the file in which Create leaves the name and the password for "curl -K". With -u, they would be on a
// command line, which every user of the machine can read.
func CurlFile(path string) string { return strings.TrimSuffix(path, filepath.Ext(path)) + ".curl" }

// Create writes a new file of users that lists FirstUser with a random password, and its SecretFile and CurlFile. Only
// their owner can read them. It writes either all three or none, and replaces nothing.
func Create(path string) error {
	random := make([]byte, secretDigits/2)
	_, _ = rand.Read(random) // This never fails.
	password := hex.EncodeToString(random)
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return err
	}

	// The file of users comes last, so that it never exists without a copy of its password.
	var written []string
	for _, file := range []struct{ name, text string }{
		{name: SecretFile(path), text: password},
		{name: CurlFile(path), text: fmt.Sprintf(`user = "%s:%s"`, FirstUser, password)},
		{name: path, text: FirstUser + ":" + string(hash)},
	} {
		err := keys.WriteNew(file.name, []byte(file.text+"\n"), 0o600)
		if err == nil {
			written = append(written, file.name)
			continue
		}

		for _, name := range written {
			_ = os.Remove(name) // The first error is the one to report.
		}
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%s is in the way of the new password; remove it, or give %s another name", file.name, path)
		}
		return err
	}
	return nil
}
