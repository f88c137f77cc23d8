//go:build !quick

package cmd_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const scriptingFile = "docs/reference/scripting.md"

var (
	// fieldList matches a comment that names a type, such as client/command.requestJSON, and the list of its fields.
	fieldList = regexp.MustCompile(`(?m)^<!-- (\S+\.\w+) -->\n(?:[- ].*\n)*`)
	// unbreakable matches a field with its type, a link, or any other word.
	unbreakable = regexp.MustCompile("`\\w+` \\S+|" + `\[[^]]*\]\S*|\S+`)

	// outputPackages lists the packages whose types the commands encode.
	outputPackages = []string{
		"client/command", "client/pbftbackup", "client/pbftclient", "internal/cli", "server/command",
		"server/internal/sandbox",
	}

	// jsonTypes says what JSON makes of the Go types that are not structs of those packages.
	jsonTypes = map[string]string{
		"bool": "boolean", "string": "string", "float64": "number", "int": "number", "int64": "number",
		"uint32": "number", "uint64": "number", "Time": "time", "RawMessage": "object", "Owners": "object",
	}
)

func TestTheJSONOutputIsDescribedByItsTypes(t *testing.T) {
	text, err := fs.ReadFile(repository, scriptingFile)
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)

	o := outputs{t: t, structs: outputStructs(t), sections: map[string]string{}, shown: map[string]bool{}}
	for _, at := range fieldList.FindAllStringSubmatchIndex(page, -1) {
		headings := heading.FindAllStringSubmatch(page[:at[0]], -1)
		o.sections[page[at[2]:at[3]]] = headings[len(headings)-1][1]
	}
	requireCurrent(t, scriptingFile, fieldList.ReplaceAllStringFunc(page, func(old string) string {
		name := fieldList.FindStringSubmatch(old)[1]
		return "<!-- " + name + " -->\n" + o.list(name, "")
	}))

	for name := range o.structs {
		if strings.HasSuffix(name, "JSON") && !o.shown[name] {
			t.Errorf("%s lacks the line <!-- %s -->: add it, and run %s", scriptingFile, name, updateCommand)
		}
	}
}

// outputStructs returns the structs of outputPackages, under names such as client/command.requestJSON.
func outputStructs(t *testing.T) map[string]*ast.StructType {
	structs := map[string]*ast.StructType{}
	for _, dir := range outputPackages {
		files, err := fs.Glob(repository, dir+"/*.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), "../"+name, nil, parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if spec, ok := node.(*ast.TypeSpec); ok {
					if fields, ok := spec.Type.(*ast.StructType); ok {
						structs[dir+"."+spec.Name.Name] = fields
					}
				}
			}
		}
	}
	return structs
}

// outputs describes the JSON that structs are encoded as.
type outputs struct {
	t        *testing.T
	structs  map[string]*ast.StructType
	sections map[string]string // sections has the heading of each struct that the page names.
	shown    map[string]bool   // shown holds the structs that have been described.
}

// list returns the fields of a struct as a list in Markdown. Those that need no comment share its first item.
func (o outputs) list(name, indent string) string {
	plain, items := o.fields(name, indent)
	if len(plain) == 0 {
		return items
	}
	return listItem(indent, strings.Join(plain, ", ")) + items
}

// fields returns the names and types of a struct's fields that have no comment, and an item for each of the others.
func (o outputs) fields(name, indent string) (plain []string, items string) {
	if o.structs[name] == nil {
		o.t.Fatalf("%s names the type %s, which is not a struct in %q", scriptingFile, name, outputPackages)
	}
	o.shown[name] = true

	for _, field := range o.structs[name].Fields.List {
		isEmbedded := len(field.Names) == 0
		if !isEmbedded && !field.Names[0].IsExported() {
			continue
		}

		kind, inner := o.typeOf(name, field.Type)
		link := o.link(inner)
		switch {
		case isEmbedded && link != "":
			items += listItem(indent, "It also has the fields under "+link+".")
			continue
		case isEmbedded:
			morePlain, moreItems := o.fields(inner, indent)
			plain = append(plain, morePlain...)
			items += moreItems
			continue
		case link != "":
			kind += "; see " + link
		}

		label := fmt.Sprintf("`%s` (%s)", o.key(field), kind)
		comment := strings.TrimPrefix(field.Doc.Text()+field.Comment.Text(), field.Names[0].Name)
		switch {
		case inner != "" && link == "":
			items += listItem(indent, label+comment) + o.list(inner, indent+"  ")
		case comment != "":
			items += listItem(indent, label+comment)
		default:
			plain = append(plain, label)
		}
	}
	return plain, items
}

// key returns the name that a field has in JSON.
func (o outputs) key(field *ast.Field) string {
	if field.Tag == nil {
		o.t.Fatalf("the field %s has no tag", field.Names[0])
	}
	tag, err := strconv.Unquote(field.Tag.Value)
	if err != nil {
		o.t.Fatal(err)
	}
	key, _, _ := strings.Cut(reflect.StructTag(tag).Get("json"), ",")
	return key
}

// typeOf returns the JSON type of a field of the struct owner, and the name of the struct that it holds, if any.
func (o outputs) typeOf(owner string, e ast.Expr) (kind, inner string) {
	var name string
	dir, _, _ := strings.Cut(owner, ".")
	switch e := e.(type) {
	case *ast.StarExpr:
		return o.typeOf(owner, e.X)
	case *ast.MapType:
		return "object", ""
	case *ast.ArrayType:
		if fmt.Sprint(e.Elt) == "byte" {
			return "base64", ""
		}
		kind, inner = o.typeOf(owner, e.Elt)
		return kind + "s", inner
	case *ast.Ident:
		name = e.Name
	case *ast.SelectorExpr:
		name = e.Sel.Name
		if i := slices.IndexFunc(outputPackages, func(p string) bool { return path.Base(p) == fmt.Sprint(e.X) }); i >= 0 {
			dir = outputPackages[i]
		}
	}

	if o.structs[dir+"."+name] != nil {
		return "object", dir + "." + name
	}
	if jsonTypes[name] == "" {
		o.t.Fatalf("%s has a field of the type %s: add that to jsonTypes, or its package to outputPackages", owner, name)
	}
	return jsonTypes[name], ""
}

// link returns a link to the section that describes a struct, or "" if there is none.
func (o outputs) link(name string) string {
	title := o.sections[name]
	if title == "" {
		return ""
	}
	return fmt.Sprintf("[%s](#%s)", title, strings.ReplaceAll(strings.ToLower(title), " ", "-"))
}

// listItem returns an item of a list in Markdown, in lines of at most 120 columns.
func listItem(indent, text string) string {
	return wrap(indent+"-", indent+" ", unbreakable.FindAllString(text, -1), 120)
}
