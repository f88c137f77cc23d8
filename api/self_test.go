//go:build !quick

package api_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestTheListHasEverythingThatAProgramCanUse(t *testing.T) {
	root := fstest.MapFS{}
	for name, text := range map[string]string{
		"p/p.go": `package p
			import ("io"; "github.com/pbft-go/pbft/internal/in")
			const C, c = 1, 2
			type Alias = in.Aliased
			type T struct { *in.Embedded; hidden; Shadowed, private int }
			type hidden struct { Promoted bool; Shadowed string }
			func (*hidden) Method(a, b int, f func(n int)) (err error) { return nil }
			func (T) unexported() in.Unreachable { return 0 }
			type I interface { io.Closer }
			type Set[K comparable] map[K]in.Element
			func New(...io.Reader) []*result { return nil }
			type result struct { Field int }`,
		"p/a_linux.go":   "package p; func Both(int) {}",
		"p/b_windows.go": "package p; func Both(uint) {}; var Windows string",
		"p/tagged.go":    "//go:build liar\n\npackage p; func (T) Tagged() {}",
		"p/p_test.go":    "package p; func InTest() {}",
		"internal/in/in.go": `package in
			type Aliased struct { Field int }
			type Embedded struct { Inner int }
			type Element int
			func (Element) Leaked() {}
			type Unreachable int
			func Internal() {}`,
		"cmd/main.go":     "package main; func InProgram() {}",
		"other/go.mod":    "module other",
		"other/other.go":  "package other; func InOtherModule() {}",
		"p/testdata/x.go": "package x; func InTestdata() {}",
	} {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	want := []string{
		"pkg internal/in, field Aliased.Field int",
		"pkg internal/in, field Embedded.Inner int",
		"pkg internal/in, method (Element) Leaked()",
		"pkg internal/in, type Aliased struct",
		"pkg internal/in, type Element int",
		"pkg internal/in, type Embedded struct",
		"pkg p, const C untyped int",
		"pkg p, field T.Embedded *in.Embedded",
		"pkg p, field T.Inner int",
		"pkg p, field T.Promoted bool",
		"pkg p, field T.Shadowed int",
		"pkg p, field result.Field int",
		"pkg p, func Both(int)",
		"pkg p, func Both(uint)",
		"pkg p, func New(...io.Reader) []*result",
		"pkg p, method (*T) Method(int, int, func(int)) error",
		"pkg p, method (I) Close() error",
		"pkg p, method (T) Tagged()",
		"pkg p, type Alias = in.Aliased",
		"pkg p, type I interface",
		"pkg p, type Set[K comparable] map[K]in.Element",
		"pkg p, type T struct",
		"pkg p, type result struct",
		"pkg p, var Windows string",
	}
	if got := load(t, root).list(nil); !slices.Equal(got, want) {
		t.Errorf("missing lines: %q\nunexpected lines: %q", without(want, got), without(got, want))
	}
}

func TestAnInternalTypeMayMoveButNotChange(t *testing.T) {
	// list lists a module whose function F takes the type T of one internal package, and returns that of another.
	list := func(released []string, param, result, fields string) []string {
		root := fstest.MapFS{}
		for name, text := range map[string]string{
			"p/p.go": fmt.Sprintf("package p; import (a %q; b %q); func F(a.T) b.T",
				modulePath+"/internal/"+param, modulePath+"/internal/"+result),
			"internal/" + param + "/x.go":  "package " + path.Base(param) + "; type T struct{" + fields + "}",
			"internal/" + result + "/x.go": "package " + path.Base(result) + "; type T struct{}",
		} {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		return load(t, root).list(released)
	}
	released := list(nil, "in", "out", "Next *T")
	for _, c := range []struct {
		name, param, result, fields string
		lost                        []string
	}{
		{"both packages move", "layer/in", "layer/out", "Next *T", nil},
		{"a package is renamed", "layer/input", "out", "Next *T", nil},
		{"a moved type changes", "layer/input", "out", "Next []T", []string{"pkg internal/in, field T.Next *T"}},
		{"the types change places", "out", "in", "", []string{
			"pkg internal/in, field T.Next *T", "pkg p, func F(in.T) out.T",
		}},
	} {
		if lost := without(released, list(released, c.param, c.result, c.fields)); !slices.Equal(lost, c.lost) {
			t.Errorf("%s: the lines %q are gone, want %q", c.name, lost, c.lost)
		}
	}
}

func TestAnImportableTypeMayBecomeAnAliasForAnInternalOne(t *testing.T) {
	list := func(released []string, public, internal string) []string {
		return load(t, fstest.MapFS{
			"p/p.go":            {Data: fmt.Appendf(nil, "package p; import %q; %s", modulePath+"/internal/in", public)},
			"internal/in/in.go": {Data: []byte("package in; " + internal)},
		}).list(released)
	}
	released := list(nil, "type T struct{ Next *T }; func F(T)", "")
	const moved = "type T = in.T; func F(T)"
	if got := list(released, moved, "type T struct{ Next *T }"); !slices.Equal(got, released) {
		t.Errorf("got the lines %q, want %q", got, released)
	}
	lost := without(released, list(released, moved, "type T struct{}"))
	if want := []string{"pkg p, field T.Next *T"}; !slices.Equal(lost, want) {
		t.Errorf("the lines %q are gone, want %q", lost, want)
	}
}

func TestEveryDifferenceFromTheListsIsReported(t *testing.T) {
	const (
		old, added = "pkg config, func Old()", "pkg config, func Added()"
		service    = "pkg gen/pbft/v1, var OtherService_ServiceDesc grpc.ServiceDesc"
		method     = "pkg gen/pbft/v1, const AdminService_Other_FullMethodName untyped string"
		open       = "pkg gen/pbft/v1, const ClusterService_Other_FullMethodName untyped string"
	)
	type lines = []string
	for _, c := range []struct {
		name                   string
		exported, next, except lines
		want                   string // want is the end of the only problem, or empty if there is none.
	}{
		{name: "no change", exported: lines{old}},
		{name: "a listed addition", exported: lines{old, added}, next: lines{added}},
		{name: "an unlisted addition", exported: lines{old, added}, want: "to api/next.txt:\n" + added},
		{name: "a withdrawn addition", exported: lines{old}, next: lines{added}, want: "remove them:\n" + added},
		{name: "a removal", want: "still compile:\n" + old},
		{name: "an exception", except: lines{old}},
		{name: "a needless exception", exported: lines{old}, except: lines{old}, want: "remove them:\n" + old},
		{name: "a new service", exported: lines{old, service}, next: lines{service}, want: "another one:\n" + service},
		{name: "a new RPC", exported: lines{old, method}, next: lines{method}, want: "another one:\n" + method},
		{name: "a new RPC of the open service", exported: lines{old, open}, next: lines{open}},
	} {
		got := lists{released: lines{old}, next: c.next, except: c.except}.compare(c.exported)
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.HasSuffix(got[0], c.want)) {
			t.Errorf("%s: got the problems %q, want one that ends with %q, or none if that is empty", c.name, got, c.want)
		}
	}
}
