//go:build linux

package cluster

import (
	"regexp"
	"testing"
)

func TestASourceMayNameAReleaseOrACommit(t *testing.T) {
	const root = "../../.."
	commit, err := resolveRelease(root, "0.4")
	if err != nil || !regexp.MustCompile(`^[0-9a-f]{7,}$`).MatchString(commit) {
		t.Errorf("release 0.4 has the commit %q (%v)", commit, err)
	}
	if commit, err := resolveRelease(root, "1234567"); err != nil || commit != "1234567" {
		t.Errorf("the commit 1234567 became %q (%v)", commit, err)
	}
	if commit, err := resolveRelease(root, "0.0"); err == nil {
		t.Errorf("release 0.0 does not exist, but has the commit %q", commit)
	}
}
