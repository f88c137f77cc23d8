package cli

import "runtime/debug"

// "make release" sets these variables with the linker's -X flag. It does not use the go command's own record of the
// version, because that depends on files that are not part of the commit.
var releaseVersion, releaseRevision string

// BuildInfo is like debug.ReadBuildInfo, but reports the version and the revision of a release build.
func BuildInfo() (*debug.BuildInfo, bool) {
	info, ok := debug.ReadBuildInfo()
	if !ok || releaseVersion == "" {
		return info, ok
	}
	info.Main.Version = releaseVersion
	if releaseRevision != "" {
		info.Settings = append(info.Settings, debug.BuildSetting{Key: "vcs.revision", Value: releaseRevision})
	}
	return info, true
}
