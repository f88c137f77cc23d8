package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// variable matches a shell variable.
var variable = regexp.MustCompile(`\$\w|\$\{|%\w+%`)

// LocateData returns the data directory of replica i as an absolute path. Error messages that quote it therefore make
// it obvious when a relative path was resolved against an unexpected working directory.
func (c *Config) LocateData(i int) (string, error) {
	dir := c.DataDir
	if _, err := os.Stat(dir); err != nil { // If a directory has exactly this name, take the name literally.
		if dir, err = expand(dir); err != nil {
			return "", fmt.Errorf("data_dir: is %q, %w", c.DataDir, err)
		}
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("data_dir: is %q: %w", c.DataDir, err)
	}
	return filepath.Join(dir, strconv.Itoa(i)), nil
}

// expand replaces a leading ~ with the home directory. It rejects a path that seems to contain an unexpanded
// variable, or that begins or ends with an odd character.
func expand(dir string) (string, error) {
	const instead = "write the full path, or create the directory first if it is really named so"
	if dir == "~" || strings.HasPrefix(dir, "~/") {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("and the home directory is unknown (%w): write the full path", err)
		}
		return filepath.Join(home, dir[1:]), nil
	}
	if dir[0] == '~' {
		return "", fmt.Errorf("of home directories only one's own is known, as ~/: %s", instead)
	}
	if v := variable.FindString(dir); v != "" {
		return "", fmt.Errorf("variables have no value here: %s", instead)
	}
	runes := []rune(dir)
	for _, r := range []rune{runes[0], runes[len(runes)-1]} {
		if odd := oddity(r); odd != "" {
			return "", fmt.Errorf("which holds %s; or create the directory first if it is really named so", odd)
		}
	}
	return dir, nil
}
