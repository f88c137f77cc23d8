package sandbox

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/files"
)

// Syntax describes the lines of a transcript.
const Syntax = `  CLIENT: OPERATION           submit an operation; in double quotes, it may have escapes
  read CLIENT: OPERATION      send it as a read
  wait DURATION               let time pass, such as 90s, 12h or 30d, and fire the timers
  wait DURATION --late        let time pass, but leave the timers late until the next wait
  state [PREFIX]              list entries and timers
  space PREFIX WRITERS QUOTA  set a space, as in: space north/ anna,nils 4096
  org NAME [CLIENTS]          create an organisation, as in: org north anna,nils
                              its administrator is the client admin/NAME, and it also
                              has the clients whose names end in @NAME;
                              the name none takes clients out of their organisations
  rename OLD NEW              rename an organisation
  upgrade FILE [--language N] deploy another program, and keep the data
  = TEXT                      expect this line in the result of the step above
  ! TOPIC DATA                expect this event from the step above
  # TEXT                      a comment`

// These characters begin the lines that are not steps.
const (
	resultMark  = "="
	eventMark   = "!"
	commentMark = "#"
)

// These are the lengths of the longest line and the longest transcript, in bytes.
const (
	maxLine = 4 << 20
	maxFile = 256 << 20
)

// A Player implements "pbftd program run", which plays a list of steps against a program, shows what happens, and
// compares that with what the author expects.
//
// The output is itself a transcript, in which every result and event is expected. Saving it therefore makes a test.
type Player struct {
	Sandbox *Sandbox
	Out     io.Writer
	Dir     string // Dir is the directory to which the transcript's file names are relative.
	// Interactive makes the player prompt for each line, and carry on after one that it does not understand.
	Interactive bool
	// Rehearsal makes a timer that fails count even without expectations, because a deployment depends on the verdict.
	Rehearsal bool

	program  string // the file of the active program
	language uint64 // its language
	number   uint64 // the number of the latest request
	warned   bool   // whether the latest step has shown the warning of a call
	step     *step  // the latest step, for which expectations may still follow
	verdict  Verdict
}

// Start deploys the first program. If the sandbox has data, that is a rehearsal of an upgrade.
func (p *Player) Start(file, source string, language uint64) error {
	p.program = file
	p.language = language
	if p.Sandbox.Runs(source, language) {
		p.remark("%s is already active, so there is nothing to migrate", file)
		return nil
	}

	// No step has caused these calls, so everything about them is shown in comments.
	calls := p.Sandbox.DeployIn(source, language)
	migration := calls[0]
	if migration.Failed {
		p.showCall(migration, file)
		return fmt.Errorf("%s would not be activated: %s", file, escape.Printable(migration.Result))
	}

	p.remark("%s is active", file)
	p.checkTimers(source)
	p.showCalls(calls)
	p.settle()
	return nil
}

// Play reads and plays a transcript. It returns an error if a line is invalid.
func (p *Player) Play(in io.Reader) (Verdict, error) {
	if !p.Interactive {
		file, err := io.ReadAll(io.LimitReader(in, maxFile+1))
		if err != nil {
			return Verdict{}, err
		}
		if len(file) > maxFile {
			return Verdict{}, fmt.Errorf("the transcript is larger than the limit of %d bytes", maxFile)
		}
		in = bytes.NewReader(files.DecodeText(file))
	}

	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxLine)

	number := 1
	for ; p.next(lines); number++ {
		err := p.playLine(number, strings.TrimSpace(lines.Text()))
		if err != nil && !p.Interactive {
			return Verdict{}, fmt.Errorf("line %d: %w", number, err)
		}
		if err != nil {
			p.printLines(commentMark, err.Error())
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return Verdict{}, fmt.Errorf("line %d is longer than %d bytes", number, maxLine)
	}

	p.endStep()
	p.verdict.finish(p.Rehearsal)
	return p.verdict, lines.Err()
}

func (p *Player) next(lines *bufio.Scanner) bool {
	if p.Interactive {
		fmt.Fprint(p.Out, "> ")
	}
	return lines.Scan()
}

func (p *Player) playLine(number int, line string) error {
	switch {
	case line == "":
		return nil
	case !utf8.ValidString(line):
		return errors.New("this is not text in UTF-8; save the file in that encoding")
	case strings.Contains(line, "\r"):
		return errors.New("there is a carriage return within this line; end lines with LF or CRLF")
	}

	switch mark := line[:1]; mark {
	case commentMark:
		return nil
	case resultMark, eventMark:
		if p.step == nil {
			return fmt.Errorf("a line that begins with %q must follow a step, such as \"anna: hello\"", mark)
		}
		p.step.want[mark] = append(p.step.want[mark], marked(mark, strings.TrimPrefix(line[1:], " ")))
		return nil
	}

	p.endStep()
	p.step = newStep(number, line)
	p.warned = false
	if !p.Interactive {
		fmt.Fprintln(p.Out, escape.Printable(respell(line)))
	}
	return p.perform(line)
}

func (p *Player) endStep() {
	if p.step != nil {
		p.verdict.judge(p.step)
	}
}
