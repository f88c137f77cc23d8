package sandbox

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/statemachine"
)

// operationLine captures the word "read", the client id and the operation.
var operationLine = regexp.MustCompile(`^(read\s+)?([^\s:]+):\s*(.*)$`)

// perform carries out a step, which is not empty.
func (p *Player) perform(line string) error {
	if parts := operationLine.FindStringSubmatch(line); parts != nil {
		p.number++
		op := statemachine.Op{Client: parts[2], Number: p.number, Data: []byte(unquote(parts[3]))}
		if parts[1] == "" {
			p.showCalls(p.Sandbox.Submit(op))
		} else {
			p.read(op)
		}
		p.settle()
		return nil
	}

	words := strings.Fields(line)
	rest := unquote(strings.TrimSpace(strings.TrimPrefix(line, words[0])))
	switch words[0] {
	case "wait":
		return p.wait(rest)
	case "state":
		p.listState(rest)
		return nil
	case "space":
		return p.setSpace(words[1:])
	case "org":
		return p.setOrganisation(words[1:])
	case "rename":
		return p.rename(words[1:])
	case "upgrade":
		return p.upgrade(rest)
	}
	return fmt.Errorf("%q is not a step; a line must be one of these:\n%s", escape.Clip(line, 60), Syntax)
}

// unquote returns the value of text if all of it is one string in double quotes, and otherwise text itself.
func unquote(text string) string {
	if value, err := strconv.Unquote(text); err == nil && text[0] == '"' {
		return value
	}
	return text
}

// respell rewrites a step that has tabs or other invisible characters, so that it means the same once it is printed.
// Escaping them is not enough, because escapes are understood only in double quotes.
func respell(line string) string {
	if escape.Printable(line) == line {
		return line
	}

	if parts := operationLine.FindStringSubmatch(line); parts != nil {
		submission := parts[2] + ": " + quoteInvisible(parts[3])
		if parts[1] != "" {
			return "read " + submission
		}
		return submission
	}

	words := strings.Fields(line)
	if (words[0] == "space" || words[0] == "org") && len(words) > 1 {
		words[1] = quoteInvisible(words[1])
		return strings.Join(words, " ")
	}

	rest := strings.TrimSpace(strings.TrimPrefix(line, words[0]))
	return words[0] + " " + quoteInvisible(rest)
}

// quoteInvisible puts an argument in double quotes if it needs escapes.
func quoteInvisible(argument string) string {
	if escape.Printable(argument) == argument {
		return argument
	}
	return strconv.Quote(unquote(argument))
}

func (p *Player) read(op statemachine.Op) {
	calls, ordered := p.Sandbox.Read(op)
	if ordered {
		causes := "the time, the seed, the request's id or an administrator's identity"
		if p.language == 0 {
			causes = "the time or the seed"
		}
		p.remark("this read has to be ordered, because it uses %s", causes)
	}
	p.showCalls(calls)
}

// lateOption captures the duration of a wait that leaves the timers late.
var lateOption = regexp.MustCompile(`^(\S+)\s+(?:--)?late$`)

func (p *Player) wait(text string) error {
	option := lateOption.FindStringSubmatch(text)
	if option != nil {
		text = option[1]
	}

	duration, err := parseDuration(text)
	if err != nil || duration < 0 {
		return fmt.Errorf("wait needs a duration such as 90s, 1h30m or 30d, which --late may follow, got %q", text)
	}

	if option != nil {
		p.remark("timers that are late until the next wait: %d", p.Sandbox.WaitLate(duration))
		return nil
	}

	calls, late := p.Sandbox.Wait(duration)
	p.showCalls(calls)
	if late {
		p.remark("timers were still due after %d calls, so the rest of the time was skipped", len(calls))
	} else {
		p.settle()
	}
	return nil
}

// settle fires the timers that a step has left due, so that their events belong to that step.
func (p *Player) settle() {
	calls, late := p.Sandbox.Settle()
	p.showCalls(calls)
	if late {
		p.remark("timers are still due after %d calls; a wait fires more of them", len(calls))
	}
}

// parseDuration is like time.ParseDuration, but accepts a number of days at the beginning.
func parseDuration(text string) (time.Duration, error) {
	if count, rest, found := strings.Cut(text, "d"); found {
		days, err := strconv.ParseUint(count, 10, 32)
		if err != nil {
			return 0, err
		}
		text = fmt.Sprintf("%dh%s", 24*days, rest)
	}
	return time.ParseDuration(text)
}

// maxListed is the number of entries, and of timers, that the step "state" shows. A backup may have millions.
const maxListed = 100

func (p *Player) listState(prefix string) {
	entries := 0
	for key, value := range p.Sandbox.Store.Scan([]byte(prefix)) {
		entries++
		if entries <= maxListed {
			p.record(resultMark, fmt.Sprintf("%s %s", key, value))
		}
	}

	timers := 0
	for key, atUS := range p.Sandbox.Store.Timers() {
		if !strings.HasPrefix(string(key), prefix) {
			continue
		}
		timers++
		if timers <= maxListed {
			p.record(resultMark, fmt.Sprintf("timer %s at %s", key, formatTime(atUS)))
		}
	}

	switch {
	case entries+timers == 0:
		p.record(resultMark, "")
	case max(entries, timers) > maxListed:
		p.remark("there are %d entries and %d timers; give a longer prefix to see the others", entries, timers)
	}
}

func (p *Player) setSpace(args []string) error {
	if len(args) != 3 {
		return errors.New(`space needs a prefix, the writers and a quota, as in "space north/ anna,nils 4096"`)
	}
	quota, err := strconv.Atoi(args[2])
	if err != nil || quota < 0 {
		return fmt.Errorf("the quota must be a number of bytes, got %q", args[2])
	}

	space := &request.Space{Prefix: unquote(args[0]), Writers: strings.Split(args[1], ","), Quota: quota}
	return p.Sandbox.SetSpace(tenancy.SpaceOf(space, rules.Latest))
}

func (p *Player) setOrganisation(args []string) error {
	if len(args) == 0 {
		return errors.New(`org needs a name, and may list clients, such as "north anna,nils"`)
	}

	clients := strings.Fields(strings.ReplaceAll(strings.Join(args[1:], " "), ",", " "))
	return p.Sandbox.SetOrganisation(args[0], clients)
}

func (p *Player) rename(args []string) error {
	if len(args) != 2 {
		return errors.New(`rename needs an organisation's old and new name, as in "rename north nordic"`)
	}
	return p.Sandbox.RenameOrganisation(args[0], args[1])
}

// languageOption captures a file's name and the language that follows it.
var languageOption = regexp.MustCompile(`^(.*\S)\s+--language[\s=]+(\d{1,9})$`)

// cutLanguage splits the arguments of the step "upgrade". The language is nil if they name none.
func cutLanguage(args string) (file string, language *uint64) {
	parts := languageOption.FindStringSubmatch(args)
	if parts == nil {
		return args, nil
	}

	n, _ := strconv.ParseUint(parts[2], 10, 64) // The pattern admits only valid numbers.
	return unquote(parts[1]), &n
}

func (p *Player) upgrade(args string) error {
	file, chosen := cutLanguage(args)
	if file == "" {
		return errors.New("upgrade needs the name of a file")
	}
	if !filepath.IsAbs(file) {
		file = filepath.Join(p.Dir, file)
	}
	source, err := ReadProgram(file)
	if err != nil {
		return err
	}
	language, err := p.LanguageFor(file, source, chosen)
	if err != nil {
		return err
	}
	if p.Sandbox.Runs(source, language) {
		return fmt.Errorf("%s is already active, so a cluster would refuse to deploy it", file)
	}

	calls := p.Sandbox.DeployIn(source, language)
	migration := calls[0]
	p.showCall(migration, file)
	if migration.Failed {
		p.remark("%s stays active", p.program)
	} else {
		if language != p.language {
			p.remark("the language changes from %d to %d", p.language, language)
		}
		p.program = file
		p.language = language
		p.checkTimers(source)
	}
	p.showCalls(calls[1:])
	p.settle()
	return nil
}

// checkTimers warns if the program that has just been deployed cannot handle the timers that it has inherited.
func (p *Player) checkTimers(source string) {
	if _, pending := p.Sandbox.Store.NextTimer(); pending && !program.HandlesTimers(source, p.language) {
		p.remark("warning: timers are pending, but %s has no function timer, so they will fail", p.program)
	}
}
