// Command release builds the files that "make release" puts into dist: the programs for each target, an archive of
// them, a Debian package for each Linux target, and the checksums of all these files.
//
// The output depends only on the commit, the version and the Go toolchain. It does not depend on the time, the path of
// the clone, the user or the umask.
package main

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// allTargets lists the platforms of a full release.
const allTargets = "linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64"

// checksumFile lists the SHA-256 sums of all other files, in the format of sha256sum.
const checksumFile = "SHA256SUMS"

func main() {
	root := flag.String("root", ".", "the root of the repository")
	out := flag.String("out", "dist", "the directory for the release, relative to the root; it is replaced")
	targets := flag.String("targets", "", "the platforms to build for (default: "+allTargets+")")
	version := flag.String("version", "", "the version, such as 0.5 (default: the latest release and the commit)")
	flag.Parse()
	err := os.Chdir(*root)
	if err == nil {
		err = run(*out, *targets, *version)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// run builds a release of the repository in the working directory. It replaces out only once the release is complete.
func run(out, targetList, version string) error {
	targets, err := parseTargets(targetList)
	if err != nil {
		return err
	}
	source, err := describeSource(version)
	if err != nil {
		return err
	}
	if err := checkReplaceable(out); err != nil {
		return err
	}
	r := &release{source: source, dir: filepath.Clean(out) + ".partial"}
	if err := os.RemoveAll(r.dir); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(r.dir) }() // After a success, there is nothing left to remove.
	for _, t := range targets {
		fmt.Printf("building version %s for %s/%s\n", source.version, t.os, t.arch)
		if err := r.add(t); err != nil {
			return fmt.Errorf("%s/%s: %w", t.os, t.arch, err)
		}
	}
	sums, err := checksums(os.DirFS(r.dir))
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(r.dir, checksumFile), sums, 0o644); err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	fmt.Printf("%s:\n%s", filepath.Join(out, checksumFile), sums)
	return os.Rename(r.dir, out)
}

// checkReplaceable returns an error if dir holds files but no release, so that a mistyped name deletes nothing.
func checkReplaceable(dir string) error {
	entries, _ := os.ReadDir(dir) // A missing directory is as good as an empty one.
	isChecksumFile := func(e fs.DirEntry) bool { return e.Name() == checksumFile }
	if len(entries) > 0 && !slices.ContainsFunc(entries, isChecksumFile) {
		return fmt.Errorf("%s is not empty and does not contain an earlier release; delete it or choose another directory",
			dir)
	}
	return nil
}

// A target is a platform, in the terms of GOOS and GOARCH.
type target struct{ os, arch string }

// String returns the target as it appears in file names.
func (t target) String() string { return t.os + "_" + t.arch }

// parseTargets parses a list of platforms that are separated by spaces or commas. An empty list selects all of them.
func parseTargets(list string) (targets []target, err error) {
	known := strings.Fields(allTargets)
	names := strings.Fields(strings.ReplaceAll(list, ",", " "))
	if len(names) == 0 {
		names = known
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("each target must be one of %s, got %q", strings.Join(known, ", "), name)
		}
		system, arch, _ := strings.Cut(name, "/")
		targets = append(targets, target{os: system, arch: arch})
	}
	return targets, nil
}

// A release is a directory that is being filled.
type release struct {
	source source
	dir    string
}

// add builds all files for one target.
func (r *release) add(t target) error {
	programs := filepath.Join(r.dir, t.String())
	if err := r.source.compile(t, programs); err != nil {
		return err
	}
	if err := writeLicences(t, programs); err != nil {
		return err
	}
	name := fmt.Sprintf("pbft_%s_%s", r.source.version, t)
	if t.os == "windows" {
		return writeArchive(filepath.Join(r.dir, name+".zip"), programs, r.source.time)
	}
	err := writeArchive(filepath.Join(r.dir, name+".tar.gz"), programs, r.source.time)
	if err != nil || t.os != "linux" {
		return err
	}
	if err := r.writePackage(t, programs); err != nil {
		return err
	}
	return writeRoots(programs) // They come last, because the archive and the package use those of the system.
}

// checksums returns the contents of the checksum file for all files in dir.
func checksums(dir fs.FS) ([]byte, error) {
	var sums bytes.Buffer
	err := fs.WalkDir(dir, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(dir, name)
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(data), name)
		return err
	})
	return sums.Bytes(), err
}
