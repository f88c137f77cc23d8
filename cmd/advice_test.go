//go:build !quick

package cmd_test

import (
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A command or flag is current if the help lists it. Superseded ones keep working, but no advice may name them.
func TestAdviceNamesOnlyCurrentCommandsFlagsAndPages(t *testing.T) {
	c := newChecker(t)
	for _, m := range allMessages(t) {
		for _, problem := range c.check(m) {
			t.Errorf("%s: %s", m.place, problem)
		}
	}
	if c.checked < 300 {
		t.Errorf("found only %d command lines, so the search is broken", c.checked)
	}
}

func TestWrongAdviceIsFound(t *testing.T) {
	c := newChecker(t)
	for text, want := range map[string]string{
		`run "pbft -c FILE member list --file", or pbftd check`:      "",
		`pbft serve answers, and pbftd does not`:                     "",
		`"Protect a key" in docs/keys.md, docs/keys.md#with-systemd`: "",
		`run "pbft stats"`:                    `no command "pbft stats"`,
		`run pbft stats to see`:               `no command "pbft stats"`,
		"run \"pbft --key k member\nlsit\"":   `no command "pbft member lsit"`,
		`run "recover end"`:                   `no command "pbftd recover end"`,
		`as pbftd determinism shows`:          `"pbftd determinism" is superseded`,
		`continue with "pbftd seal"`:          `no command "pbftd seal"`,
		`run "pbft status --file"`:            `"pbft status" has no flag --file`,
		"Then:\n  pbftd check -z\n":           `"pbftd check" has no flag -z`,
		`add --no-such-thing`:                 "no command has the flag --no-such-thing",
		`see docs/gone.md`:                    "no page docs/gone.md",
		`see docs/keys.md#gone`:               `no section "gone"`,
		`see "If it is gone" in docs/keys.md`: `no section "If it is gone"`,
	} {
		got := strings.Join(c.check(message{text: text, inGo: true}), "; ")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: the problems are %q, want %q", text, got, want)
		}
	}
}

var (
	// helpFlag matches a flag in a help text, and captures its short name, its long name, the start of its value, and
	// its original spelling.
	helpFlag = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)( \S)?(?:.*\(also (-\w+)\))?`)
	// quotedLine matches a command line in quotes, which may be wrapped, and may lack the name of the program.
	quotedLine = regexp.MustCompile("[\"`]((?:pbftd?|member|org|recover)\\s[^\"`]*)[\"`]")
	// plainLine matches any other mention of a program. Its first group is not empty if it must be a command line.
	plainLine = regexp.MustCompile(`(?m)(?:([Rr]un:? +|  |\$[ (]|\| )|^| )(pbftd? [^\n]*?)(?:[,;:.)]\s|  |\)|$)`)
	endOfLine = regexp.MustCompile(`\s[|&#>]|[;']`)
	plainWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
	flagName  = regexp.MustCompile(`^--?[a-z][a-z0-9_-]*`)
	loneFlag  = regexp.MustCompile(`[\s("](--[a-z][a-z0-9_-]*)`)
	// otherProgram matches the command lines of other programs, the parts from which some of them are built, and the
	// option of a step in a transcript.
	otherProgram = regexp.MustCompile(`\b(curl|grpcurl|etcdctl|etcdutl|docker run) (\\\n|[^\n|$"])*|` +
		`--endpoints|watch --prefix|--cacert|--user root|--late\b`)
	// formerName matches the remark with which the help of a flag gives its alias.
	formerName = regexp.MustCompile(`\(also --[\w-]+\)`)
	// pageName captures the title of a section, the path of its page, and an anchor.
	pageName   = regexp.MustCompile(`(?:"([A-Z][^"]*)"\s+in\s+)?\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	heading    = regexp.MustCompile(`(?m)^#+ (.*)`)
	notInSlugs = regexp.MustCompile(`[^\w -]`)
)

// A command is what the help says about one command.
type command struct {
	help  string
	flags map[string]bool // flags says of each flag whether it takes a value.
	group bool            // group is set if the command has subcommands.
}

// A checker compares messages with the help and the manual.
type checker struct {
	t        *testing.T
	commands map[string]command // commands is keyed by paths such as "pbft member list".
	flags    map[string]bool    // flags holds the flags of all commands.
	checked  int                // checked counts the command lines.
}

func newChecker(t *testing.T) *checker {
	c := &checker{t: t, commands: map[string]command{}, flags: map[string]bool{}}
	for _, path := range []string{"pbft", "pbft completion", "pbft help", "pbftd", "pbftd completion", "pbftd help"} {
		c.learn(path)
	}
	return c
}

func (c *checker) learn(path string) {
	cmd := command{help: fullHelp(c.t, path), flags: map[string]bool{}}
	for _, m := range helpFlag.FindAllStringSubmatch(cmd.help, -1) {
		for _, name := range []string{m[1], m[2], m[4]} {
			cmd.flags[name] = m[3] != ""
		}
	}
	maps.Copy(c.flags, cmd.flags)
	for _, name := range subcommands(cmd.help, "\nUsage:") {
		cmd.group = true
		c.learn(path + " " + name)
	}
	c.commands[path] = cmd
}

func (c *checker) check(m message) (problems []string) {
	ours := otherProgram.ReplaceAllString(m.text, "")
	for _, found := range quotedLine.FindAllStringSubmatch(m.text, -1) {
		problems = append(problems, c.checkLine(found[1], true))
	}
	for _, found := range plainLine.FindAllStringSubmatch(ours, -1) {
		problems = append(problems, c.checkLine(found[2], found[1] != ""))
	}
	// The other files also name the flags of many other programs, and a single word is not a message.
	if m.inGo && strings.Contains(m.text, " ") {
		for _, found := range loneFlag.FindAllStringSubmatch(" "+formerName.ReplaceAllString(ours, ""), -1) {
			if _, ok := c.flags[found[1]]; !ok {
				problems = append(problems, "no command has the flag "+found[1])
			}
		}
	}
	for _, found := range pageName.FindAllStringSubmatch(m.text, -1) {
		problems = append(problems, checkPage(found[2], found[1]+found[3]))
	}
	return slices.DeleteFunc(problems, func(p string) bool { return p == "" })
}

// checkLine returns what is wrong with a command line, or "". Unless certain is set, the line may be a sentence that
// merely begins with the name of a command.
func (c *checker) checkLine(line string, certain bool) string {
	c.checked++
	words := strings.Fields(endOfLine.Split(line, 2)[0])
	path := words[0]
	for _, program := range []string{"pbft ", "pbftd "} {
		if c.commands[program+path].group {
			path = program + path
		}
	}
	var flags []string
	for i := 1; i < len(words); i++ {
		word, cmd := words[i], c.commands[path]
		longer := path + " " + word
		switch flag := flagName.FindString(word); {
		case flag != "":
			flags = append(flags, flag)
			if cmd.flags[flag] && flag == word {
				i++
			}
		case c.commands[longer].help != "":
			path = longer
		case cmd.group && word == unknown:
			return "" // The flags may belong to any subcommand.
		case !plainWord.MatchString(word):
		case cmd.group && help(c.t, longer) != help(c.t, path):
			return fmt.Sprintf("%q is superseded: name the command that the help lists", longer)
		case !certain:
			words = words[:i]
		case cmd.group:
			return fmt.Sprintf("there is no command %q", longer)
		}
	}
	for _, flag := range flags {
		if _, ok := c.commands[path].flags[flag]; !ok {
			return fmt.Sprintf("%q has no flag %s", path, flag)
		}
	}
	return ""
}

// checkPage returns what is wrong with a reference to a page, or "". section is a title or an anchor, and may be empty.
func checkPage(page, section string) string {
	text, err := fs.ReadFile(repository, page)
	if err != nil {
		return "there is no page " + page
	}
	named := func(m []string) bool { return slug(m[1]) == slug(section) }
	if section != "" && !slices.ContainsFunc(heading.FindAllStringSubmatch(string(text), -1), named) {
		return fmt.Sprintf("%s has no section %q", page, section)
	}
	return ""
}

func slug(title string) string {
	return notInSlugs.ReplaceAllString(strings.ToLower(strings.Join(strings.Fields(title), "-")), "")
}
