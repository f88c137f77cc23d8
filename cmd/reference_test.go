//go:build !quick

package cmd_test

import (
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	pbft "github.com/pbft-go/pbft/client/command"
	"github.com/pbft-go/pbft/cmd/internal/demo"
	"github.com/pbft-go/pbft/cmd/internal/standalone"
	"github.com/pbft-go/pbft/internal/cli"
	pbftd "github.com/pbft-go/pbft/server/command"
)

var update = flag.Bool("update", false, "rewrite commands.md and scripting.md in docs/reference")

const (
	referenceFile = "docs/reference/commands.md"
	updateCommand = "go test ./cmd -update"
)

// help returns what a command prints for --help.
func help(t *testing.T, command string) string {
	t.Helper()
	return output(t, command+" --help")
}

// fullHelp is like help, but returns the whole help of a program instead of its overview.
func fullHelp(t *testing.T, command string) string {
	t.Helper()
	if strings.Contains(command, " ") {
		return help(t, command)
	}
	return output(t, command+" help all")
}

// output returns what a command line prints.
func output(t *testing.T, line string) string {
	t.Helper()
	out, err := os.Create(filepath.Join(t.TempDir(), "help"))
	if err != nil {
		t.Fatal(err)
	}
	defer func(args []string, stdout *os.File) { os.Args, os.Stdout, _ = args, stdout, out.Close() }(os.Args, os.Stdout)
	os.Args, os.Stdout = strings.Fields(line), out
	if os.Args[0] == "pbft" {
		pbft.Main(cli.As("pbft", "cmd/pbft", "cmd/pbftd"))
	} else {
		names := cli.As("pbftd", "cmd/pbftd", "cmd/pbft")
		pbftd.Main(names, standalone.Command(names), demo.Command(names))
	}
	text, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var (
	listed   = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +[A-Z]`)
	repeated = regexp.MustCompile(`\nGlobal Flags:\n(.+\n)*|\nUse ".*--help" for.*\n|  -h, --help .*\n`)
)

// subcommands returns the commands that a help text lists after a heading, except for cobra's own.
func subcommands(text, heading string) (names []string) {
	_, text, _ = strings.Cut(text, heading)
	for _, m := range listed.FindAllStringSubmatch(text, -1) {
		if !slices.Contains([]string{"help", "completion", "pbft", "pbftd"}, m[1]) {
			names = append(names, m[1])
		}
	}
	return names
}

// A topic is the help of one command.
type topic struct {
	command, text string
}

// topics returns the help of a command and of all those below it, without the parts that cobra adds to each.
func topics(t *testing.T, command string) []topic {
	text := fullHelp(t, command)
	all := []topic{{command: command, text: repeated.ReplaceAllString(text, "")}}
	for _, name := range subcommands(text, "\nUsage:") {
		all = append(all, topics(t, command+" "+name)...)
	}
	return all
}

// flagsOf returns the lines of a help text that describe flags.
func flagsOf(text string) []string {
	_, text, _ = strings.Cut(text, "\nFlags:\n")
	text, _, _ = strings.Cut(text, "\n\n")
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

// flagIn returns the long name of the flag in a line of flagsOf, and that line with a spacing that does not depend on
// the command's other flags.
func flagIn(line string) (name, entry string) {
	form, meaning, _ := strings.Cut(strings.TrimSpace(line), "  ")
	return helpFlag.FindStringSubmatch(line)[2], fmt.Sprintf("%-21s  %s\n", form, strings.TrimSpace(meaning))
}

// commonFlags returns the entries of the flags that at least three commands describe in the same words, by name. Of
// several such descriptions, the most frequent one counts.
func commonFlags(all []topic) map[string]string {
	common := map[string]string{}
	counts := map[string]int{}
	for _, x := range all {
		for _, line := range flagsOf(x.text) {
			name, entry := flagIn(line)
			counts[entry]++
			if counts[entry] > max(2, counts[common[name]]) {
				common[name] = entry
			}
		}
	}
	return common
}

// section returns a topic's part of the page. It only names the flags that are described elsewhere, under the labels
// that elsewhere gives for their entries, and adds its own flags to that map.
func (x topic) section(elsewhere map[string]string) string {
	if !strings.Contains(x.command, " ") {
		return fmt.Sprintf("\n## %s\n\n```text\n%s```\n", x.command, x.text)
	}

	var flags string
	named := map[string][]string{}
	lines := flagsOf(x.text)
	for _, line := range lines {
		name, entry := flagIn(line)
		if label := elsewhere[entry]; label != "" {
			named[label] = append(named[label], name)
			continue
		}
		elsewhere[entry] = fmt.Sprintf("As for %q:", x.command)
		flags += line + "\n"
	}
	for _, label := range slices.Sorted(maps.Keys(named)) {
		flags += wrap("  "+label, "     ", named[label], 90)
	}

	if flags != "" {
		flags = "\nFlags:\n" + flags
	}
	old := "\nFlags:\n" + strings.Join(append(lines, ""), "\n")
	text := strings.Replace(x.text, old, flags, 1)
	return fmt.Sprintf("\n### %s\n\n```text\n%s```\n", x.command, text)
}

// wrap appends words to a line, and continues on indented lines if it would have more than the given width.
func wrap(line, indent string, words []string, width int) (text string) {
	for _, word := range words {
		if len(line)+1+len(word) > width {
			text += line + "\n"
			line = indent
		}
		line += " " + word
	}
	return text + line + "\n"
}

func TestTheReferenceMatchesTheHelp(t *testing.T) {
	page := "# Commands\n\n<!-- Generated by \"" + updateCommand + "\". Do not edit. -->\n\n" +
		"This page holds the help of [`pbft`](#pbft) and [`pbftd`](#pbftd), as `help all` and each command's `--help`\n" +
		"print it. All commands of `pbft` accept `--config`, `--key` and `--replicas`. A flag that several commands\n" +
		"have is described only once. [scripting.md](scripting.md) describes the JSON output.\n" +
		"\n## Common flags\n\n```text\n"

	all := append(topics(t, "pbft"), topics(t, "pbftd")...)
	common := commonFlags(all)
	elsewhere := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(common)) {
		page += common[name]
		elsewhere[common[name]] = "Common:"
	}
	page += "```\n"

	for _, x := range all {
		page += x.section(elsewhere)
	}
	requireCurrent(t, referenceFile, page)
}

// requireCurrent fails the test unless a generated page has the given text. With -update, it writes the page instead.
func requireCurrent(t *testing.T, page, want string) {
	t.Helper()
	if *update {
		if err := os.WriteFile("../"+page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := fs.ReadFile(repository, page); err != nil || string(got) != want {
		t.Errorf("%s is out of date: run %s", page, updateCommand)
	}
}

func TestEveryCommandIsInAGroup(t *testing.T) {
	for _, program := range []string{"pbft", "pbftd"} {
		if got := subcommands(fullHelp(t, program), "\nAdditional Commands:"); !slices.Equal(got, []string{"version"}) {
			t.Errorf("%s has the commands %q outside its groups, want only version: use cli.Group", program, got)
		}
	}
}

func TestTheOverviewFitsTwoScreensAndNamesEveryCommandAndFlag(t *testing.T) {
	const mostLines, mostColumns = 48, 80

	for program, first := range map[string]string{"pbft": "found", "pbftd": "demo"} {
		text := help(t, program)
		if n := strings.Count(text, "\n"); n > mostLines {
			t.Errorf("%s --help has %d lines, want at most %d", program, n, mostLines)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if utf8.RuneCountInString(line) > mostColumns {
				t.Errorf("%s --help has a line of more than %d columns: %s", program, mostColumns, line)
			}
		}
		if got := subcommands(text, "\nUsage:")[0]; got != first {
			t.Errorf("%s --help begins with the command %s, want %s", program, got, first)
		}

		full := fullHelp(t, program)
		names := append(subcommands(full, "\nUsage:"), "help", "completion")
		for _, m := range helpFlag.FindAllStringSubmatch(full, -1) {
			names = append(names, m[1], m[2], m[4])
		}
		words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" ,()\n", r) })
		for _, name := range names {
			if name != "" && !slices.Contains(words, name) {
				t.Errorf("%s --help does not name %s:\n%s", program, name, text)
			}
		}
	}
}

func TestTheHelpBeginsWithTheCommandsAndEndsWithTheExitCodes(t *testing.T) {
	for _, program := range []string{"pbft", "pbftd"} {
		text := help(t, program)
		if before := text[:listed.FindStringIndex(text)[0]]; strings.Count(before, "\n") > 10 {
			t.Errorf("%s lists its commands only after:\n%s", program, before)
		}
	}
	for path, cmd := range newChecker(t).commands {
		if _, rest, _ := strings.Cut(cmd.help, "Exit codes"); strings.Contains(rest, "\n\n") {
			t.Errorf("the help of %s continues after the exit codes:%s", path, rest)
		}
	}
}
