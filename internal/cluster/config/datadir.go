package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// SetHostValue overrides one of the two values that depend on a replica's host, "data_dir" and "listen". The value is
// written as in the file. After setting "listen", call [Config.CheckAddresses] again.
func (c *Config) SetHostValue(name, value string) error {
	for _, k := range keysOf(c) {
		if k.name == name && (name == keyDataDir || name == keyListen) {
			return setKey(name, k.kind.read, value)
		}
	}
	return fmt.Errorf("only %s and %s can be set for a single host, got %q", keyDataDir, keyListen, name)
}

// variable matches a shell variable.
var variable = regexp.MustCompile(`\$\w|\$\{|%\w+%`)

// LocateData returns the data directory of replica i as an absolute path. Error messages that quote it therefore make
// it obvious when a relative path was resolved against an unexpected working directory.
func (c *Config) LocateData(i int) (string, error) {
	dir := c.DataDir
	_, err := os.Stat(dir)
	if err != nil { // If a directory has exactly this name, the name is taken literally.
		dir, err = expand(dir)
	}
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return "", fmt.Errorf("cannot use %q as data_dir: %w", c.DataDir, err)
	}
	return filepath.Join(dir, strconv.Itoa(i)), nil
}

// expand replaces a leading ~ with the home directory. It rejects a path that seems to contain an unexpanded variable,
// or that begins or ends with an invisible or look-alike character.
func expand(dir string) (string, error) {
	const instead = "or create the directory first if that really is its name"
	if dir == "~" || strings.HasPrefix(dir, "~/") {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("the home directory is unknown (%w); write the full path", err)
		}
		return filepath.Join(home, dir[1:]), nil
	}
	if dir == "" {
		return "", errors.New("the path is empty")
	}
	if dir[0] == '~' {
		return "", fmt.Errorf("other users' home directories are not expanded; write the full path, %s", instead)
	}
	if variable.MatchString(dir) {
		return "", fmt.Errorf("variables are not expanded; write the full path, %s", instead)
	}
	runes := []rune(dir)
	for _, r := range []rune{runes[0], runes[len(runes)-1]} {
		if odd := oddity(r); odd != "" {
			return "", fmt.Errorf("it contains %s, %s", odd, instead)
		}
	}
	return dir, nil
}
