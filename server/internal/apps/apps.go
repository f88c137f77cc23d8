// Package apps lists the applications that a configuration can name, together with the settings that a new cluster
// needs for each of them. It also checks that an application is deterministic.
//
// Every program that runs a replica links this package. A built-in application must therefore not import a package that
// registers protobuf files, whose names could collide with those of a user's program.
package apps

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/etcd"
	"github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// defaultName is the application of a configuration that names none.
const defaultName = "log"

// Builtin lists the applications of pbftd.
var Builtin = Table{
	{Name: defaultName, New: func() statemachine.StateMachine { return log.New() }},
	{Name: "kv", New: func() statemachine.StateMachine { return new(kv.WithPast) }},
	{Name: "etcd", New: etcd.New}, // This application's defaults are in package config.
	{
		Name:     rules.ProgramApp,
		New:      func() statemachine.StateMachine { return new(program.App) },
		Settings: map[string]string{"max_batch": strconv.Itoa(rules.MaxProgramBatch)},
	},
}

// An App is an application that a program can run.
type App struct {
	// Name is the value of state_machine that selects the application.
	Name string
	// New returns an instance for one replica.
	New func() statemachine.StateMachine
	// Settings holds the configuration keys whose usual defaults do not suit the application, and their values. They are
	// written into the file of a new cluster, and have no effect on an existing file.
	Settings map[string]string
}

// Initial returns the configuration keys and values that make a new cluster run the newest version of the application.
func (a App) Initial() map[string]string {
	values := make(map[string]string)
	if a.Name != defaultName {
		values["state_machine"] = a.Name
	}
	if newest := statemachine.MaxVersion(a.New()); newest > 0 {
		values[rules.AppVersionName] = strconv.FormatUint(newest, 10)
	}
	maps.Copy(values, a.Settings)
	return values
}

// YAML returns the result of Initial as lines that can be appended to a configuration file.
func (a App) YAML() []byte {
	var text []byte
	values := a.Initial()
	for _, key := range slices.Sorted(maps.Keys(values)) {
		value := values[key]
		if strings.ContainsAny(value, ":#%'\"\\{}[]*&!|>@`\n") {
			value = strconv.Quote(value)
		}
		text = fmt.Appendf(text, "%s: %s\n", key, value)
	}
	return text
}

// A Table lists the applications of a program. New clusters get the first one unless the user chooses another.
type Table []App

// Names returns the names of the applications, in alphabetical order.
func (t Table) Names() []string {
	names := make([]string, len(t))
	for i, a := range t {
		names[i] = a.Name
	}
	slices.Sort(names)
	return names
}

// Find returns the application with the given name.
func (t Table) Find(name string) (App, error) {
	for _, a := range t {
		if a.Name == name {
			return a, nil
		}
	}
	return App{}, fmt.Errorf("state_machine is %q, but this server runs only %s; "+
		"use the server that was built for that application (docs/application.md)", name, escape.Enumerate(t.Names()))
}

// IsBuiltin reports whether an application is the built-in one of the given name.
func IsBuiltin(sm statemachine.StateMachine, name string) bool {
	builtin, err := Builtin.Find(name)
	return err == nil && reflect.TypeOf(builtin.New()) == reflect.TypeOf(sm)
}

// MaxVersion returns the newest version of the application that Choose returns, or 0 if there is none.
func MaxVersion(own statemachine.StateMachine, name string) uint64 {
	if own == nil {
		own, _ = Choose(nil, name) // Whoever starts the application reports an unknown name.
	}
	return statemachine.MaxVersion(own)
}
