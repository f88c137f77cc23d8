//go:build !quick

package api_test

import (
	"fmt"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A program cannot import an internal package, so it cannot tell where an internal type is declared. This file keeps
// the lists from depending on that, while they still tell apart two internal types of the same name.

func isInternal(pkg string) bool { return inModule(pkg) && strings.Contains(pkg+"/", "/internal/") }

// listedPath returns the path under which a package is listed. That of an internal package omits its folders.
func listedPath(pkg *types.Package) string {
	if isInternal(pkg.Path()) {
		return "internal/" + pkg.Name()
	}
	return strings.TrimPrefix(pkg.Path(), modulePath+"/")
}

// A declaration is a name in the package with the given listed path.
type declaration struct{ pkg, name string }

func (d declaration) isInternal() bool { return strings.HasPrefix(d.pkg, "internal/") }

// isAliasOfNamesake reports whether a line declares an alias for an internal type of the same name.
func (l line) isAliasOfNamesake() bool {
	target, ok := strings.CutPrefix(l.text, "type "+l.of.name+" = ")
	return ok && internalReference.FindString(target) == target && strings.HasSuffix(target, "."+l.of.name)
}

var (
	declaredType      = regexp.MustCompile(`^pkg (\S+), type (\w+)( =)?`)
	internalReference = regexp.MustCompile(`internal/\w+\.\w+`)
)

// moves maps the internal types that are now in another package to their released declarations.
type moves map[declaration]declaration

// findMoves pairs each new internal type with a released one of the same name that is gone, unless that is ambiguous.
// An importable type counts as gone if it has become an alias for an internal one. A wrong guess hides nothing, because
// the type must still match all the released lines.
func findMoves(released []string, current map[line]bool) moves {
	gone, added, aliases := map[declaration]bool{}, map[declaration]bool{}, map[declaration]bool{}
	for line := range current {
		if line.of.isInternal() {
			added[line.of] = true
		} else if line.isAliasOfNamesake() {
			aliases[line.of] = true
		}
	}
	for _, text := range released {
		if match := declaredType.FindStringSubmatch(text); match != nil {
			d, wasAlias := declaration{match[1], match[2]}, match[3] != ""
			if d.isInternal() || aliases[d] && !wasAlias {
				gone[d] = true
			}
		}
	}
	for d := range added {
		if gone[d] {
			delete(gone, d)
			delete(added, d)
		}
	}
	moved := moves{}
	for d := range added {
		if from := named(gone, d.name); len(from) == 1 && len(named(added, d.name)) == 1 {
			moved[d] = from[0]
		}
	}
	return moved
}

func named(set map[declaration]bool, name string) []declaration {
	return slices.DeleteFunc(slices.Collect(maps.Keys(set)), func(d declaration) bool { return d.name != name })
}

// format returns a line as it appears in the lists. It returns false for the alias that a moved type has left behind,
// because the type's own lines take its place.
func (m moves) format(l line) (string, bool) {
	home := m.releasedPackage(l.of)
	text := internalReference.ReplaceAllStringFunc(l.text, func(reference string) string {
		pkg, name, _ := strings.Cut(reference, ".")
		if pkg = m.releasedPackage(declaration{pkg, name}); pkg != home {
			return path.Base(pkg) + "." + name
		}
		return name
	})
	return fmt.Sprintf("pkg %s, %s", home, text), text != "type "+l.of.name+" = "+l.of.name
}

func (m moves) releasedPackage(d declaration) string {
	if from, ok := m[d]; ok {
		return from.pkg
	}
	return d.pkg
}
