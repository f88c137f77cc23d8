package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file lists the facts about the Go packages. apidiff will not do, because it does not look into the types of
// other packages. It would miss a field that vanishes behind an alias such as pbftclient.Grant, and object to a move.

const module = "github.com/pbft-go/pbft"

// taught lists the packages that the manual teaches, as patterns for go list.
var taught = []string{
	"client/pbftbackup", "client/pbftclient", "client/pbftkv", "config", "crypto", "gen/pbft/v1", "server/pbftd",
	"server/replica", "server/replica/replicatest", statemachinePackage + "/...", storePackage,
}

const (
	statemachinePackage = "server/statemachine"
	// Of storePackage, the manual teaches only storeFunction, whose result is given to an application as its state.
	storePackage  = "server/execution"
	storeFunction = "NewStore"
)

// listGo compiles the taught packages of a tree, and lists their facts.
func listGo(dir string) (listing, error) {
	args := []string{"list", "-export", "-deps", "-buildvcs=false", "-json=ImportPath,Export,DepOnly"}
	for _, pattern := range taught {
		// A package may be newer than the release, or may have been removed since.
		if _, err := os.Stat(filepath.Join(dir, strings.TrimSuffix(pattern, "/..."))); err == nil {
			args = append(args, "./"+pattern)
		}
	}
	out, err := output(dir, "go", args...)
	if err != nil {
		return nil, err
	}

	var paths []string
	exports := map[string]string{}
	for in := json.NewDecoder(bytes.NewReader(out)); in.More(); {
		var p struct {
			ImportPath, Export string
			DepOnly            bool
		}
		if err := in.Decode(&p); err != nil {
			return nil, fmt.Errorf("the output of go list: %w", err)
		}
		exports[p.ImportPath] = p.Export
		if !p.DepOnly && p.Export != "" && !strings.Contains(p.ImportPath+"/", "/internal/") {
			paths = append(paths, p.ImportPath)
		}
	}

	open := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	return listPackages(importer.ForCompiler(token.NewFileSet(), "gc", open), paths)
}

func listPackages(from types.Importer, paths []string) (listing, error) {
	l := listing{}
	for _, path := range paths {
		p, err := from.Import(path)
		if err != nil {
			return nil, err
		}
		l.add(p.Name(), "package "+path)

		if path == module+"/"+storePackage {
			if err := l.addStore(from, p); err != nil {
				return nil, err
			}
			continue
		}
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				l.addObject(p.Scope().Lookup(name))
			}
		}
	}
	return l, nil
}

// addStore lists storeFunction, and the interfaces for applications that its result can serve as.
func (l listing) addStore(from types.Importer, p *types.Package) error {
	f, ok := p.Scope().Lookup(storeFunction).(*types.Func)
	if !ok {
		return nil
	}
	l.addObject(f)

	apps, err := from.Import(module + "/" + statemachinePackage)
	if err != nil {
		return err
	}
	for result := range f.Signature().Results().Variables() {
		for _, name := range []string{"State", "View"} {
			if wanted := apps.Scope().Lookup(name); wanted != nil && types.AssignableTo(result.Type(), wanted.Type()) {
				l.add(p.Name()+"."+storeFunction, "returns a "+name)
			}
		}
	}
	return nil
}

// addObject lists a declaration. It leaves out the values of constants, because those of defaults and of the newest
// versions are meant to change.
func (l listing) addObject(o types.Object) {
	name := o.Pkg().Name() + "." + o.Name()
	switch o.(type) {
	case *types.Const:
		l.add(name, "const "+show(o.Type()))
	case *types.Var:
		l.add(name, "var "+show(o.Type()))
	case *types.Func:
		l.add(name, show(o.Type()))
	case *types.TypeName:
		l.addType(name, types.Unalias(o.Type()))
	}
}

func (l listing) addType(name string, t types.Type) {
	var parameters string
	if named, ok := t.(*types.Named); ok {
		parameters = showTypeParameters(named.TypeParams())
	}
	if types.Comparable(t) && !strings.HasPrefix(name, generatedPackage+".") {
		l.add(name, "comparable")
	}

	switch u := t.Underlying().(type) {
	case *types.Struct:
		l.add(name, "struct"+parameters)
		l.addFields(name, t, u, nil)
	case *types.Interface:
		l.add(name, "interface"+parameters)
		l.addRequirements(name, u)
	default:
		l.add(name, "type"+parameters+" "+show(u))
	}

	for _, receiver := range []types.Type{t, types.NewPointer(t)} {
		for m := range types.NewMethodSet(receiver).Methods() {
			if !m.Obj().Exported() {
				continue
			}
			l.add(name+"."+m.Obj().Name(), "method "+show(m.Type()))
			if receiver == t {
				l.add(name+"."+m.Obj().Name(), "needs no pointer")
			}
		}
	}
}

// addFields lists the fields of s that can be selected from t. The structs in outer embed s, and are empty for t's own.
func (l listing) addFields(name string, t types.Type, s *types.Struct, outer []*types.Struct) {
	for f := range s.Fields() {
		if selected, _, _ := types.LookupFieldOrMethod(t, true, nil, f.Name()); f.Exported() && selected == f {
			l.add(name+"."+f.Name(), "field "+show(f.Type()))
			if outer == nil {
				l.add(name+"."+f.Name(), "can be set in a literal")
			}
		}

		inner := f.Type().Underlying()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem().Underlying()
		}
		if embedded, ok := inner.(*types.Struct); ok && f.Embedded() && !slices.Contains(outer, embedded) {
			l.addFields(name, t, embedded, append(outer, s))
		}
	}
}

// addRequirements makes a new method of an interface a break, if programs may implement that interface. Those of gRPC
// are meant to be embedded, so that services can gain calls.
func (l listing) addRequirements(name string, i *types.Interface) {
	if strings.HasPrefix(name, generatedPackage+".") {
		return
	}

	var methods []string
	for m := range i.Methods() {
		if !m.Exported() {
			return
		}
		methods = append(methods, m.Name())
	}
	l.add(name, "requires "+strings.Join(methods, ", "))
}
