package program

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A Function is one of the functions that a program defines for the cluster to call.
type Function string

// Only Apply is required.
const (
	Apply   Function = "apply"
	Timer   Function = "timer"
	Upgrade Function = "upgrade"
)

// Fuel returns the fuel that each call of the function gets.
func (f Function) Fuel() int64 {
	if f == Upgrade {
		return upgradeFuel
	}
	return CallFuel
}

// parameters holds the usual names of each function's parameters.
var parameters = map[Function][]string{Apply: {"op"}, Timer: {"key"}, Upgrade: nil}

// missing returns the error for a program that lacks a function, or that gives it the wrong parameters.
func missing(f Function) error {
	return fmt.Errorf(`the program needs a function that begins "def %s(%s):"`, f, strings.Join(parameters[f], ", "))
}

// A program is a source whose top level has run. Nothing can change it afterwards.
type program struct {
	*script.Program
	language uint64
	id       deployment.Program // This is set once the program is active.
}

// load compiles a source, runs its top level, and checks its functions. onPrint may be nil.
func load(source string, language uint64, onPrint func(text string)) (*program, error) {
	if err := CheckLanguage(language); err != nil {
		return nil, err
	}

	code, err := script.Compile(source, language, modules[language])
	if err != nil {
		return nil, err
	}

	top := &call{language: language, onPrint: onPrint}
	loaded, _, err := code.Load(top.options())
	if err != nil {
		return nil, err
	}

	for _, name := range []Function{Apply, Timer, Upgrade} {
		if name != Apply && loaded.Global(string(name)) == nil {
			continue
		}

		function := loaded.Function(string(name))
		if function == nil {
			return nil, missing(name)
		}
		if !function.Accepts(len(parameters[name])) {
			return nil, script.Problems{{Line: max(function.Line(), 1), Message: missing(name).Error()}}
		}
	}
	return &program{Program: loaded, language: language}, nil
}

// CheckLanguage refuses a language that is too new for this release. A replica never meets one, because it does not
// enter an epoch with such an app_version.
func CheckLanguage(language uint64) error {
	if language > Language {
		return fmt.Errorf("the program is for language %d, but this release knows only up to %d: upgrade it",
			language, Language)
	}
	return nil
}

// Check returns the reasons for which replicas would refuse a source, whatever their state. Only its function upgrade
// can then still keep it from being activated.
func Check(source string, language uint64) error {
	if err := request.CheckProgramSize(len(source)); err != nil {
		return err
	}

	_, err := load(source, language, nil)
	if failure, ok := errors.AsType[*script.Error](err); ok && len(failure.Trace) > 0 {
		// The program chooses the text, and must not be able to add lines to what an approver reads.
		innermost := failure.Trace[len(failure.Trace)-1]
		return script.Problems{{Line: innermost.Line, Message: escape.Printable(err.Error())}}
	}
	return err
}

// CheckFile checks a source for its author. It is like Check, but refuses ambiguous indentation in every language, and
// begins each reason with the file's name and any line, as editors expect.
func CheckFile(file, source string, language uint64) error {
	err := Check(source, language)
	if ambiguities := script.Ambiguities(source); err == nil && len(ambiguities) > 0 {
		err = ambiguities
	}
	if err == nil {
		return nil
	}

	problems, ok := errors.AsType[script.Problems](err)
	if !ok {
		return fmt.Errorf("%s: %w", file, err)
	}

	reasons := make([]error, len(problems))
	for i, problem := range problems {
		reasons[i] = fmt.Errorf("%s:%d: %s", file, problem.Line, problem.Message)
	}
	for later := language + 1; later <= Language; later++ {
		if Check(source, later) == nil {
			reasons = append(reasons, fmt.Errorf("%s is valid in language %d, but not in %d; "+
				"see docs/programs.md#versions-of-the-language", file, later, language))
			break
		}
	}
	return errors.Join(reasons...)
}

// CheckFileEarly is like CheckFile, for a caller that does not know the language yet. It refuses a source only if every
// language does, and then gives the reasons of the newest.
func CheckFileEarly(file, source string) (err error) {
	for language := range uint64(Language + 1) {
		if err = CheckFile(file, source, language); err == nil {
			break
		}
	}
	return err
}

// HandlesTimers reports whether a source is a valid program with a function timer.
func HandlesTimers(source string, language uint64) bool {
	p, err := load(source, language, nil)
	return err == nil && p.Function(string(Timer)) != nil
}

// LacksUpgrade reports whether a source is a valid program without a function upgrade, whose activation cannot fail.
func LacksUpgrade(source string, language uint64) bool {
	p, err := load(source, language, nil)
	return err == nil && p.Function(string(Upgrade)) == nil
}

// SameUpgrade reports whether two valid programs have the same function upgrade, apart from comments and layout. It
// does not compare the functions that upgrade calls.
func SameUpgrade(source string, language uint64, other string, otherLanguage uint64) bool {
	outline := upgradeOutline(source, language)
	return outline != "" && outline == upgradeOutline(other, otherLanguage)
}

func upgradeOutline(source string, language uint64) string {
	p, err := load(source, language, nil)
	if err != nil || p.Function(string(Upgrade)) == nil {
		return ""
	}
	return script.Outline(source, p.Function(string(Upgrade)).Line())
}

// active returns the active program, or nil if there is none.
//
// The cache cannot make replicas differ. It is checked against the state on every use, and filling it neither costs a
// call any fuel nor depends on anything but the source and its language.
func (a *App) active(st statemachine.View) *program {
	view := st.(deployment.View)
	id, _ := view.Programs()
	if !id.Exists() {
		return nil
	}
	if a.cached != nil && a.cached.id == id {
		return a.cached
	}

	// The source was valid when it was activated. Answering with an error would contradict the other replicas.
	p, err := load(view.Source(id.Digest), id.Language, nil)
	if err != nil {
		panic(fmt.Sprintf("this release cannot load the active program %s, so use the one that activated it: %v",
			id.Digest.Hex(), err))
	}

	p.id = id
	a.cached = p
	return p
}
