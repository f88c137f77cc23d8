//go:build !unix

package door

// makeNewFilesPrivate does nothing, because this system has no umask. See Address.HasPermissions.
func makeNewFilesPrivate() (restore func()) { return func() {} }
