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

// releasesPage holds the table of the releases, with the latest one last.
const releasesPage = "docs/upgrade.md"

var (
	// validVersion matches the versions that both semantic versioning and Debian accept.
	validVersion = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.]+)?(\+[0-9A-Za-z.]+)?$`)
	shortVersion = regexp.MustCompile(`^(\d+\.\d+)([-+].*)?$`)
	releaseRow   = regexp.MustCompile("(?m)^\\| ([0-9.]+) \\| `[0-9a-f]+` ")
)

// describeSource identifies the commit in the working directory. If version is not empty, it overrides the version that
// is derived from the commit.
func describeSource(version string) (s source, err error) {
	s.version = completeVersion(version)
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
			if s.version, err = versionOfCommit(s.revision, committed); err != nil {
				return s, err
			}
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
		return s, fmt.Errorf("the version must have the form 0.5, 0.5.1 or 0.5-rc.1, got %q", version)
	}
	s.time, err = parseTime(seconds)
	return s, err
}

// completeVersion turns a version as people type it, such as 0.5 or v0.5-rc.1, into a semantic version.
func completeVersion(version string) string {
	return shortVersion.ReplaceAllString(strings.TrimPrefix(version, "v"), "$1.0$2")
}

// versionOfCommit returns the number of the latest release, followed by the commit's time and hash. Debian sorts such a
// version after that release and before the next.
func versionOfCommit(revision, committed string) (string, error) {
	page, err := os.ReadFile(releasesPage)
	if err != nil {
		return "", err
	}
	rows := releaseRow.FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		return "", fmt.Errorf("%s lists no release, so VERSION must be set", releasesPage)
	}
	latest := completeVersion(rows[len(rows)-1][1])
	t, _ := parseTime(committed) // git always prints a number.
	return withMetadata(latest, t.Format("20060102150405")+".g"+revision[:12]), nil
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
