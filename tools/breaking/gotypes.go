package main

import (
	"fmt"
	"go/types"
	"iter"
	"strings"
)

// show prints a type without what a caller cannot notice: the names of parameters, and aliases. It also leaves out the
// packages of our own types, so that a type may move.
func show(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return showNamed(t)
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8.
	case *types.Pointer:
		return "*" + show(t.Elem())
	case *types.Slice:
		return "[]" + show(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), show(t.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", show(t.Key()), show(t.Elem()))
	case *types.Chan:
		arrows := map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}
		return arrows[t.Dir()] + show(t.Elem())
	case *types.Signature:
		return showSignature(t)
	case *types.Struct:
		return "struct{" + join(t.Fields(), showMember) + "}"
	case *types.Interface:
		if t.IsMethodSet() {
			return "interface{" + join(t.Methods(), showMember) + "}"
		}
	}
	return t.String()
}

func showNamed(t *types.Named) string {
	name := t.Obj().Name()
	if p := t.Obj().Pkg(); p != nil && !strings.HasPrefix(p.Path(), module+"/") {
		name = p.Path() + "." + name
	}
	if t.TypeArgs().Len() > 0 {
		name += "[" + join(t.TypeArgs().Types(), show) + "]"
	}
	return name
}

func showSignature(s *types.Signature) string {
	typeOf := func(v *types.Var) string { return show(v.Type()) }
	parameters := join(s.Params().Variables(), typeOf)
	if s.Variadic() {
		parameters += "..."
	}
	results := join(s.Results().Variables(), typeOf)
	return fmt.Sprintf("func%s(%s) (%s)", showTypeParameters(s.TypeParams()), parameters, results)
}

func showTypeParameters(list *types.TypeParamList) string {
	if list.Len() == 0 {
		return ""
	}
	return "[" + join(list.TypeParams(), func(p *types.TypeParam) string { return show(p.Constraint()) }) + "]"
}

func showMember[M types.Object](m M) string { return m.Name() + " " + show(m.Type()) }

func join[T any](all iter.Seq[T], text func(T) string) string {
	var parts []string
	for x := range all {
		parts = append(parts, text(x))
	}
	return strings.Join(parts, ", ")
}
