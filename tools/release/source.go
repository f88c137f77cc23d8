package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// source identifies what is being released.
type source struct {
	version  string    // version is a semantic version without the leading v.
	revision string    // revision is the hash of the commit, or empty if there is no git repository.
	time     time.Time // time is the modification time of all files in the release.
}

// validVersion matches the versions that both semantic versioning and Debian accept.
var validVersion = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.]+)?(\+[0-9A-Za-z.]+)?$`)

// describeSource identifies the commit in the working directory. If version is not empty, it overrides the version that
// is derived from git's tags.
func describeSource(version string) (s source, err error) {
	s.version = strings.TrimPrefix(version, "v")
	seconds := os.Getenv("SOURCE_DATE_EPOCH")
	if _, err := os.Stat(".git"); err == nil {
		commit, err := git("log", "-1", "--no-show-signature", "--format=%H %ct")
		if err != nil {
			return s, err
		}
		var committed string
		s.revision, committed, _ = strings.Cut(commit, " ")
		seconds = cmp.Or(seconds, committed)
		if s.version == "" {
			s.version = versionOfCommit(s.revision, committed)
		}
		if hasLocalChanges() {
			fmt.Fprintln(os.Stderr, "release: warning: there are uncommitted changes, so nobody can reproduce this build")
			s.version = withMetadata(s.version, "dirty")
		}
	}
	if s.version == "" || seconds == "" {
		return s, errors.New("this is not a git repository, so both VERSION and SOURCE_DATE_EPOCH must be set")
	}
	if !validVersion.MatchString(s.version) {
		return s, fmt.Errorf("the version must have the form 1.2.0 or 1.2.0-rc.1, got %q", s.version)
	}
	s.time, err = parseTime(seconds)
	return s, err
}

// versionOfCommit returns the version in the commit's tag. For an untagged commit, it returns the latest tagged
// version, followed by the commit's time and hash. Debian sorts such a version after the tagged one and before the
// next.
func versionOfCommit(revision, committed string) string {
	describe := []string{"describe", "--tags", "--match=v[0-9]*.[0-9]*.[0-9]*", "--abbrev=0"}
	tag, err := git(append(describe, "--exact-match")...)
	if err == nil {
		return tag[1:]
	}
	tag, err = git(describe...)
	if err != nil {
		tag = "v0.0.0"
	}
	t, _ := parseTime(committed) // git always prints a number.
	return withMetadata(tag[1:], t.Format("20060102150405")+".g"+revision[:12])
}

// withMetadata appends an identifier to the build metadata of a version.
func withMetadata(version, identifier string) string {
	if strings.Contains(version, "+") {
		return version + "." + identifier
	}
	return version + "+" + identifier
}

// hasLocalChanges reports whether the build may differ from that of the commit. Untracked files count only if they are
// Go source, so that a log or a copy of an earlier release does not change the version.
func hasLocalChanges() bool {
	modified, err1 := git("status", "--porcelain", "--untracked-files=no")
	added, err2 := git("ls-files", "--others", "--exclude-standard", "--", "*.go")
	return modified != "" || added != "" || err1 != nil || err2 != nil
}

func parseTime(seconds string) (time.Time, error) {
	n, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil || n <= 0 {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH must be a positive number of seconds since 1970, got %q", seconds)
	}
	return time.Unix(n, 0).UTC(), nil
}

func git(args ...string) (string, error) {
	out, err := output(exec.Command("git", args...))
	return strings.TrimSpace(string(out)), err
}

// output runs a command and returns its standard output. The error includes its standard error.
func output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s failed: %w\n%s", cmd.Args[0], cmd.Args[1], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}
