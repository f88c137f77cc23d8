//go:build !quick

package cli

import (
	"runtime/debug"
	"testing"
)

func TestVersionNamesModuleRevisionAndGo(t *testing.T) {
	for _, tt := range []struct {
		info debug.BuildInfo
		want string
	}{
		{debug.BuildInfo{GoVersion: "go1.26.8"}, "pbft server go1.26.8"},
		{debug.BuildInfo{GoVersion: "go1.26.8", Main: debug.Module{Version: "(devel)"}}, "pbft server go1.26.8"},
		{debug.BuildInfo{
			GoVersion: "go1.26.8", Main: debug.Module{Version: "v1.2.3"},
			Settings: []debug.BuildSetting{
				{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"},
			},
		}, "pbft server v1.2.3 revision 0123456789ab with local changes go1.26.8"},
		{debug.BuildInfo{
			GoVersion: "go1.26.8", Deps: []*debug.Module{{Path: modulePath, Version: "v0.6.0"}},
		}, "pbft server on pbft v0.6.0 go1.26.8"},
	} {
		if got := "pbft server" + describeBuild(&tt.info); got != tt.want {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}

func TestAPlainBuildIsNumberedAfterTheLatestRelease(t *testing.T) {
	const (
		commit = "v0.0.0-20260102030405-0123456789ab"
		want   = "v" + latestRelease + "+20260102030405.g0123456789ab"
	)
	for _, tt := range []struct{ module, version, want string }{
		{modulePath, commit, want},
		{modulePath, commit + "+dirty", want + ".dirty"},
		{modulePath, "v0.6.1-0.20260102030405-0123456789ab", want},
		{modulePath, "(devel)", "v" + latestRelease + "+source"},
		{modulePath, "", "v" + latestRelease + "+source"},
		{modulePath, "v1.2.3", "v1.2.3"},
		{"example.com/ledger", commit, commit},
	} {
		if got := versionOfBuild(debug.Module{Path: tt.module, Version: tt.version}); got != tt.want {
			t.Errorf("%s %s is reported as %s, want %s", tt.module, tt.version, got, tt.want)
		}
	}
}
