package lint_test

import (
	"go/ast"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// editors lists the functions that may search a message for words of their own, each with the reason why rewording the
// message does no harm.
var editors = map[string]string{
	"client/pbftclient.isComparison":             "it finds lines that its own file has made from the same constant",
	"internal/api.adviseRetry":                   "it replaces advice that its package has made from the same constant",
	"server/command.open":                        "its note is needed exactly if the message mentions data_dir",
	"internal/program/script.reword":             parserWords,
	"internal/program/script.explainSyntaxError": parserWords,

	"internal/cluster/founding.CheckAddress": tidies,
	"internal/cli.printHelp":                 tidies,
	"client/command.once":                    tidies,
	"client/command.summarise":               tidies,
	"client/command.takeLock":                tidies,
	"client/command.withCluster":             tidies,
	"client/command.withoutPackage":          tidies,
	"internal/protocol/quorum.Add":           tidies,
}

const (
	tidies      = "it only tidies a text for display, and shows it unchanged if the words are missing"
	parserWords = "it translates the errors of Starlark's parser, and testdata/golden/refusals pins the translations"
)

func TestOnlyListedPhrasesAreSearchedFor(t *testing.T) {
	t.Chdir(root)
	report(t, checkSearches(tree(t), editors))
}

// checkSearches reports product code that searches a message, or compares it, with anything but a constant of package
// phrase. It also reports an entry of excused that is not needed.
//
// Without types, it recognises a message by the name of the method, field or parameter that it comes from, and follows
// it through the variables of a function. A message that takes another way is caught only if the words that are sought
// look like English.
func checkSearches(sources []source, excused map[string]string) (problems []string) {
	sources = slices.DeleteFunc(slices.Clone(sources), func(s source) bool { return !isProduct(s) })
	globals := globalsOf(sources)
	unused := maps.Clone(excused)

	for _, s := range sources {
		for _, decl := range s.file.Decls {
			name := s.dir()
			if f, ok := decl.(*ast.FuncDecl); ok {
				name += "." + f.Name.Name
			}

			for _, pos := range scopeOf(decl, globals[s.dir()]).unlistedSearches(decl) {
				delete(unused, name)
				if excused[name] == "" {
					problems = append(problems, s.problem(pos, "rewording a message would change what %s does: "+
						"use a typed error or a field, or else a constant of internal/base/phrase", path.Base(name)))
				}
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(unused)) {
		problems = append(problems, name+" searches no message: remove it from the list named editors")
	}
	return problems
}

// isProduct reports whether a file is neither generated, nor frozen, nor part of the tests.
func isProduct(s source) bool {
	return !supportsTests(s) && !ast.IsGenerated(s.file) && !covers(frozen, s.dir())
}

// A scope holds the expressions that are assigned to each name. It does not tell apart variables with the same name.
type scope map[string][]ast.Expr

// globalsOf returns the constants and variables of each package.
func globalsOf(sources []source) map[string]scope {
	globals := map[string]scope{}
	for _, s := range sources {
		if globals[s.dir()] == nil {
			globals[s.dir()] = scope{}
		}
		for _, decl := range s.file.Decls {
			if values, ok := decl.(*ast.GenDecl); ok && values.Tok != token.TYPE {
				globals[s.dir()].collect(decl)
			}
		}
	}
	return globals
}

// scopeOf returns the names that a declaration can see. Its own hide those of the package.
func scopeOf(decl ast.Decl, globals scope) scope {
	own := scope{}
	own.collect(decl)

	all := maps.Clone(globals)
	maps.Copy(all, own)
	return all
}

func (sc scope) collect(decl ast.Decl) {
	assign := func(target ast.Expr, i int, values ...ast.Expr) {
		if name, ok := target.(*ast.Ident); ok && len(values) > 0 {
			sc[name.Name] = append(sc[name.Name], values[min(i, len(values)-1)])
		}
	}

	for node := range ast.Preorder(decl) {
		switch node := node.(type) {
		case *ast.AssignStmt:
			for i, target := range node.Lhs {
				assign(target, i, node.Rhs...)
			}
		case *ast.ValueSpec:
			for i, target := range node.Names {
				assign(target, i, node.Values...)
			}
		case *ast.RangeStmt:
			assign(node.Value, 0, node.X)
		case *ast.Field: // A parameter that is a string counts as a field of the same name.
			for _, name := range node.Names {
				if nameOf(node.Type) == "string" {
					assign(name, 0, &ast.SelectorExpr{Sel: name})
				}
			}
		}
	}
}

// any reports whether test holds for e, or for anything that e is made from. It follows names, operators, lists,
// conversions and the functions that make one text from another.
func (sc scope) any(e ast.Expr, test func(ast.Expr) bool) bool {
	seen := map[ast.Expr]bool{}
	var visit func(ast.Expr) bool
	visit = func(e ast.Expr) bool {
		if seen[e] {
			return false
		}
		seen[e] = true
		return test(e) || slices.ContainsFunc(sc.parts(e), visit)
	}
	return visit(e)
}

var makesText = regexp.MustCompile(`^((strings|bytes|escape|regexp|cmp)\.|fmt\.Sprint|string$|\[\]$)`)

func (sc scope) parts(e ast.Expr) []ast.Expr {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return sc[e.Name]
	case *ast.BinaryExpr:
		return []ast.Expr{e.X, e.Y}
	case *ast.SliceExpr:
		return []ast.Expr{e.X}
	case *ast.IndexExpr:
		return []ast.Expr{e.X}
	case *ast.CompositeLit:
		return e.Elts
	case *ast.CallExpr:
		if makesText.MatchString(nameOf(e.Fun)) {
			return e.Args
		}
	}
	return nil
}

// nameOf returns a name such as x, x.y or .y, in which the part before the dot is left out unless it is a plain name.
// The type of a slice is called [].
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.ArrayType:
		return "[]"
	case *ast.SelectorExpr:
		if x, ok := e.X.(*ast.Ident); ok {
			return x.Name + "." + e.Sel.Name
		}
		return "." + e.Sel.Name
	}
	return ""
}

var (
	messageMethod = regexp.MustCompile(`\.(Error|(Get)?Message|Get(Status)?Reason|GetWarning|GetDescription)$`)
	messageName   = regexp.MustCompile(`\.((?i:message|msg|(status)?reason|advice|detail|why)|Result)$`)
	describer     = regexp.MustCompile(`^fmt\.Sprint|(?i:describe|explain|message)`)
	errorName     = regexp.MustCompile(`(^|\.)[eE]rr($|[A-Z])|Err$`)

	// code matches the texts that are not English: the empty one, a quotation mark, a line break, ERROR, the
	// names of enumerated values, and the markers of our formats.
	code    = regexp.MustCompile(`^([A-Z_]* ?|"|\n)$|^\x00?pbft:? `)
	english = regexp.MustCompile(`[a-z]{3} [a-z]{2}|[a-z]{2} [a-z]{4}`)
)

func isMessage(e ast.Expr) bool {
	call, isCall := e.(*ast.CallExpr)
	if !isCall {
		return messageName.MatchString(nameOf(e))
	}
	if len(call.Args) == 0 {
		return messageMethod.MatchString(nameOf(call.Fun))
	}
	return describer.MatchString(nameOf(call.Fun)) && slices.ContainsFunc(call.Args, isError)
}

func isError(e ast.Expr) bool { return errorName.MatchString(nameOf(e)) }

// isListed reports whether e is a constant of package phrase, or a text of the rules, which is just as frozen.
func isListed(e ast.Expr) bool {
	return strings.HasPrefix(nameOf(e), "phrase.") || strings.HasPrefix(nameOf(e), "rules.")
}

// literal returns a test for a string literal whose value passes the given test.
func literal(test func(string) bool) func(ast.Expr) bool {
	return func(e ast.Expr) bool {
		lit, ok := e.(*ast.BasicLit)
		if !ok || lit.Kind != token.STRING {
			return false
		}
		value, _ := strconv.Unquote(lit.Value) // The parser has accepted it.
		return test(value)
	}
}

var (
	isEnglish = literal(func(s string) bool { return english.MatchString(s) && !code.MatchString(s) })
	isCode    = literal(code.MatchString)
	isWording = literal(func(s string) bool { return !code.MatchString(s) })

	searchFunc = regexp.MustCompile(`^((strings|bytes)\.(Contains|HasPrefix|HasSuffix|Cut|CutPrefix|CutSuffix|Index|` +
		`LastIndex|TrimPrefix|TrimSuffix|Replace|ReplaceAll|Split\w*|Count|EqualFold)|fmt\.Sscanf)$`)
	regexpMethod = regexp.MustCompile(`^(Match|Find|Replace)`)
)

// unlistedSearches returns the places in a declaration that depend on words which are not in the list.
func (sc scope) unlistedSearches(decl ast.Decl) (found []token.Pos) {
	for node := range ast.Preorder(decl) {
		var unlisted bool
		switch node := node.(type) {
		case *ast.CallExpr:
			text, sought := operandsOfSearch(node)
			unlisted = text != nil && sc.isUnlistedSearch(text, sought)
		case *ast.BinaryExpr:
			compares := node.Op == token.EQL || node.Op == token.NEQ
			unlisted = compares && (sc.isUnlistedMatch(node.X, node.Y) || sc.isUnlistedMatch(node.Y, node.X))
		case *ast.SwitchStmt:
			unlisted = node.Tag != nil && slices.ContainsFunc(casesOf(node), func(value ast.Expr) bool {
				return sc.isUnlistedMatch(node.Tag, value)
			})
		}

		if unlisted {
			found = append(found, node.Pos())
		}
	}
	return found
}

// operandsOfSearch returns the text that a call searches and what it seeks there, or nil if it is no search.
func operandsOfSearch(call *ast.CallExpr) (text, sought ast.Expr) {
	fun, ok := call.Fun.(*ast.SelectorExpr)
	switch {
	case !ok || len(call.Args) == 0:
		return nil, nil
	case searchFunc.MatchString(nameOf(fun)):
		return call.Args[0], call.Args[1]
	case !regexpMethod.MatchString(fun.Sel.Name):
		return nil, nil
	case nameOf(fun.X) == "regexp":
		return call.Args[1], call.Args[0]
	}
	return call.Args[0], fun.X
}

func casesOf(s *ast.SwitchStmt) (values []ast.Expr) {
	for _, clause := range s.Body.List {
		if clause, ok := clause.(*ast.CaseClause); ok {
			values = append(values, clause.List...)
		}
	}
	return values
}

func (sc scope) isUnlistedSearch(text, sought ast.Expr) bool {
	if !sc.any(text, isMessage) {
		return sc.any(sought, isEnglish)
	}

	isSafe := sc.any(sought, isListed) || sc.any(sought, isCode) || sc.any(sought, isMessage)
	return !isSafe || sc.any(sought, isWording) || sc.any(sought, isSentinelText)
}

// isUnlistedMatch reports whether a message is compared with fixed words, or with the text of an error that is a
// package's variable. Two messages may be compared, as in order to log each of them once.
func (sc scope) isUnlistedMatch(text, other ast.Expr) bool {
	if !sc.any(text, isMessage) {
		return false
	}
	return sc.any(other, isSentinelText) || (sc.any(other, isWording) && !sc.any(other, isMessage))
}

var sentinel = regexp.MustCompile(`(^|\.)[eE]rr[A-Z]`)

func isSentinelText(e ast.Expr) bool {
	call, isCall := e.(*ast.CallExpr)
	if !isCall {
		return false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	return ok && method.Sel.Name == "Error" && sentinel.MatchString(nameOf(method.X))
}

func TestCheckSearchesFindsEveryWayOfReadingAMessage(t *testing.T) {
	for _, statement := range []string{
		`_ = strings.Contains(err.Error(), "full")`,
		`_ = strings.Contains(err.Error(), full)`,
		`_ = strings.Contains(err.Error(), other.ErrFull.Error())`,
		`_ = strings.Contains(err.Error(), phrase.Full+" again")`,
		`_ = strings.HasPrefix(status.Convert(err).Message(), "subject")`,
		`_, _, _ = strings.Cut(refused.Message, "; ")`,
		`_ = strings.Contains(refused.advice, fmt.Sprint("rules_version ", rules.Latest))`,
		`_ = strings.Contains(fmt.Sprint(err), "full")`,
		`a := claim.GetStatusReason(); b := strings.ToLower(a); _ = strings.Contains(b, "full")`,
		`a := membership.Describe(err); for _, b := range []string{"full"} { _ = strings.Index(a, b) }`,
		`_ = bytes.HasPrefix(result, []byte("ERROR the state is full"))`,
		`_ = strings.Contains(e.Result, "put K V")`,
		`_ = func(reason string) bool { return strings.Contains(reason, "full") }`,
		`_ = strings.NewReplacer("full", "").Replace(err.Error())`,
		`_ = pattern.MatchString(err.Error())`,
		`_, _ = regexp.MatchString("full", err.Error())`,
		`_, _ = fmt.Sscanf(effect.Message, "epoch %d", &n)`,
		`_ = "full" == err.Error()`,
		`_ = err.Error() != errFull.Error()`,
		`switch s.Message() { case "", full: }`,
	} {
		want(t, checkSearches(searching(t, "client/x/x.go", statement), nil), "x.go:5: rewording a message")
	}
}

func TestCheckSearchesAllowsListedPhrasesAndCodes(t *testing.T) {
	for _, statement := range []string{
		`_ = strings.Contains(err.Error(), phrase.Full)`,
		`_ = strings.Contains(err.Error(), fmt.Sprintf(phrase.Missing, right))`,
		`_ = listed.MatchString(err.Error())`,
		`_, _ = fmt.Sscanf(effect.Message, string(rules.EpochBegins), &n)`,
		`_, _ = strings.CutPrefix(effect.Message, "ERROR ")`,
		`_ = refused.Reason == "INVALID" || refused.Message == ""`,
		`_ = last.Error() == err.Error()`,
		`_ = strings.HasPrefix(address, "unix:")`,
	} {
		want(t, checkSearches(searching(t, "client/x/x.go", statement), nil))
	}
}

func TestCheckSearchesExemptsTestsAndExcusedFunctions(t *testing.T) {
	const search = `_ = strings.Contains(err.Error(), "full")`
	want(t, checkSearches(searching(t, "client/x/x_test.go", search), nil))
	want(t, checkSearches(searching(t, "internal/testing/x/x.go", search), nil))

	excused := map[string]string{"client/x.f": "a reason"}
	want(t, checkSearches(searching(t, "client/x/x.go", search), excused))
	want(t, checkSearches(searching(t, "client/x/x.go", ""), excused), "client/x.f searches no message")
}

// searching returns a file whose function f has the statement, on line 5.
func searching(t *testing.T, file, statement string) []source {
	t.Helper()
	return snippet(t, file, `package x
const full = "full"
var pattern, listed = regexp.MustCompile("full"), regexp.MustCompile(phrase.Full)
func f() {
`+statement+`
}`)
}
