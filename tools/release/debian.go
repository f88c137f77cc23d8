package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
)

// packageConfig describes the Debian package to nFPM.
const packageConfig = "deploy/debian/nfpm.yaml"

// writePackage builds the Debian package from the programs in a directory.
func (r *release) writePackage(t target, programs string) error {
	generated, err := os.MkdirTemp("", "pbft-package")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(generated) }()
	if err := r.writeCompletions(generated); err != nil {
		return err
	}
	variables := map[string]string{
		"VERSION": debianVersion(r.source.version), "ARCH": t.arch, "PROGRAMS": programs, "GENERATED": generated,
	}
	config, err := nfpm.ParseFileWithEnvMapping(packageConfig, func(name string) string { return variables[name] })
	if err != nil {
		return err
	}
	if err := writeChangelog(filepath.Join(generated, "changelog.gz"), &config.Info, r.source.time); err != nil {
		return err
	}
	for _, file := range manual() {
		config.Contents = append(config.Contents, &files.Content{
			Source: file, Destination: "/usr/share/doc/pbft/" + file, FileInfo: &files.ContentFileInfo{Mode: 0o644},
		})
	}
	config.MTime = r.source.time
	info, err := config.Get("deb")
	if err != nil {
		return err
	}
	info = nfpm.WithDefaults(info)
	var b bytes.Buffer
	if err := deb.Default.Package(info, &b); err != nil {
		return err
	}
	return writeFile(filepath.Join(r.dir, deb.Default.ConventionalFileName(info)), b.Bytes())
}

// debianVersion converts a semantic version. In Debian, it is a tilde that makes a candidate sort before its release.
func debianVersion(version string) string { return strings.Replace(version, "-", "~", 1) }

// writeChangelog writes the changelog that Debian requires. Its only entry points to the manual.
func writeChangelog(file string, info *nfpm.Info, date time.Time) error {
	const entry = "%s (%s) unstable; urgency=medium\n\n  * See /usr/share/doc/pbft/%s for the changes.\n\n -- %s  %s\n"
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // The level is valid.
	_, err := fmt.Fprintf(w, entry, info.Name, info.Version, releasesPage, info.Maintainer, date.Format(time.RFC1123Z))
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return writeFile(file, b.Bytes())
}

// manual returns the paths of the manual's pages, and of all that they link to.
func manual() []string {
	return addLinked(addLinked(addLinked(nil, "README.md"), "docs/*.md"), "docs/*/*.md")
}

// localLink matches a link in Markdown to another file.
var localLink = regexp.MustCompile(`\]\(([\w./-]+)[#)]`)

// addLinked adds the files that match a pattern to list, and all files that their links lead to. A link to a directory
// stands for the sources in it, so that whatever else lies around in a clone stays out of the package.
func addLinked(list []string, pattern string) []string {
	matches, _ := filepath.Glob(pattern) // The patterns are well formed.
	for _, file := range matches {
		text, err := os.ReadFile(file)
		if err != nil {
			for _, sources := range []string{"*.md", "*.go", "*.proto", "*.yaml", "*.py", "*.ts"} {
				list = addLinked(list, filepath.Join(file, sources))
			}
		} else if !slices.Contains(list, file) {
			list = append(list, file)
			for _, link := range localLink.FindAllSubmatch(text, -1) {
				list = addLinked(list, filepath.Join(filepath.Dir(file), string(link[1])))
			}
		}
	}
	return list
}

// writeCompletions writes the shell completion scripts to dir, as PROGRAM.SHELL. The programs print these scripts
// themselves, so they must be built for this machine too.
func (r *release) writeCompletions(dir string) error {
	host := target{os: runtime.GOOS, arch: runtime.GOARCH}
	programs := filepath.Join(r.dir, host.String())
	if _, err := os.Stat(programs); err != nil {
		programs = dir
		if err := r.source.compile(host, programs); err != nil {
			return err
		}
	}
	for _, program := range []string{"pbft", "pbftd"} {
		for _, shell := range []string{"bash", "zsh", "fish"} {
			cmd := exec.Command(filepath.Join(programs, program), "completion", shell)
			cmd.Args[0] = program // The scripts refer to the program by the name that it was started with.
			script, err := output(cmd)
			if err != nil {
				return err
			}
			if err := writeFile(filepath.Join(dir, program+"."+shell), script); err != nil {
				return err
			}
		}
	}
	return nil
}
