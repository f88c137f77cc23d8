package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// versionPackage is the package whose variables hold the version of a release build.
const versionPackage = "github.com/pbft-go/pbft/internal/cli"

// mainPackages returns the commands for the target. On Windows the server is only for trials, so a release omits it.
func (t target) mainPackages() []string {
	if t.os == "windows" {
		return []string{"./cmd/pbft"}
	}
	return []string{"./cmd/pbft", "./cmd/pbftd"}
}

// goCommand returns a go command for the target. It overrides any of the user's settings that would change the
// programs, and disables cgo so that the programs need no C library.
func (t target) goCommand(args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "GOOS="+t.os, "GOARCH="+t.arch, "CGO_ENABLED=0",
		"GOFLAGS=-mod=readonly -trimpath -buildvcs=false",
		"GOAMD64=v1", "GOARM64=v8.0", "GOEXPERIMENT=", "GOFIPS140=off", "GOWORK=off")
	return cmd
}

// compile builds the target's programs into dir.
func (s source) compile(t target, dir string) error {
	flags := fmt.Sprintf("-s -w -X %[1]s.releaseVersion=v%[2]s -X %[1]s.releaseRevision=%[3]s",
		versionPackage, s.version, s.revision)
	args := append([]string{"build", "-ldflags=" + flags, "-o", dir + string(filepath.Separator)}, t.mainPackages()...)
	if _, err := output(t.goCommand(args...)); err != nil {
		return err
	}
	// A container image keeps these file modes and runs the programs as another user, so the umask must not apply.
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.Chmod(filepath.Join(dir, e.Name()), 0o755))
	}
	return err
}

// licenceFile matches the names of the files in which a module states its terms.
var licenceFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice)([.-].*)?$`)

// writeLicences writes this project's licence to dir, together with the licences of all modules that the target's
// programs contain. Most of those licences must be included when a program is distributed.
func writeLicences(t target, dir string) error {
	const format = `{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}{{"\t"}}{{.Dir}}{{end}}{{end}}`
	list, err := output(t.goCommand(append([]string{"list", "-deps", "-f", format}, t.mainPackages()...)...))
	if err != nil {
		return err
	}
	var all bytes.Buffer
	all.WriteString("These programs contain the Go standard library (https://go.dev/LICENSE) and the following modules.\n")
	for _, line := range slices.Compact(slices.Sorted(strings.Lines(string(list)))) {
		module, moduleDir, ok := strings.Cut(strings.TrimSpace(line), "\t")
		if !ok {
			continue
		}
		if err := appendLicences(&all, module, moduleDir); err != nil {
			return err
		}
	}
	if t.os == "linux" {
		all.WriteString(rootsNotice)
	}

	own, err := os.ReadFile("LICENSE")
	if err != nil {
		return err
	}
	return errors.Join(writeFile(filepath.Join(dir, "LICENSE"), own),
		writeFile(filepath.Join(dir, "THIRD-PARTY-LICENSES"), all.Bytes()))
}

func appendLicences(to *bytes.Buffer, module, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	fmt.Fprintf(to, "\n======== %s ========\n", module)
	for _, e := range entries {
		if e.IsDir() || !licenceFile.MatchString(e.Name()) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(to, "\n%s", text)
	}
	return nil
}

// writeFile writes a file that everyone can read, whatever the umask is.
func writeFile(name string, data []byte) error {
	if err := os.WriteFile(name, data, 0o644); err != nil {
		return err
	}
	return os.Chmod(name, 0o644)
}
