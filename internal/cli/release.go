package cli

import (
	"regexp"
	"runtime/debug"
	"strings"
)

const (
	modulePath = "github.com/pbft-go/pbft"
	// latestRelease is the version of the newest release in CHANGELOG.md.
	latestRelease = "0.11.0"
)

// "make release" sets these variables with the linker's -X flag. It does not use the go command's own record of the
// version, because that depends on files that are not part of the commit.
var releaseVersion, releaseRevision string

// BuildInfo is like debug.ReadBuildInfo, but reports the project's own version numbers.
func BuildInfo() (*debug.BuildInfo, bool) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return nil, false
	}
	if releaseVersion == "" {
		info.Main.Version = versionOfBuild(info.Main)
		return info, true
	}
	info.Main.Version = releaseVersion
	if releaseRevision != "" {
		info.Settings = append(info.Settings, debug.BuildSetting{Key: "vcs.revision", Value: releaseRevision})
	}
	return info, true
}

// untagged matches the version that the go command gives a commit without a tag of its own. It captures the commit's
// time and hash, and a mark for local changes.
var untagged = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})(\+dirty)?$`)

// versionOfBuild gives a plain "go build" the version that "make release" would give the same commit. A server in
// another module keeps that module's version.
func versionOfBuild(main debug.Module) string {
	if main.Path != modulePath {
		return main.Version
	}

	// "go run" does not record the commit, nor does a build from a source archive or through a replace directive.
	if main.Version == "" || main.Version == "(devel)" || main.Replace != nil {
		return "v" + latestRelease + "+source"
	}

	match := untagged.FindStringSubmatch(main.Version)
	if match == nil {
		return main.Version
	}
	return "v" + latestRelease + "+" + match[1] + ".g" + match[2] + strings.Replace(match[3], "+", ".", 1)
}
