package script

import "strings"

// Unlike the errors of a call, the texts in this file never reach the state, so they may be improved.
const (
	adviceAnnotation = "there are no type annotations; remove this one"
	adviceASCII      = "outside strings and comments, use only ASCII"
	adviceAssert     = `write if not condition: fail("reason")`
	adviceBytes      = "a string already holds bytes, so use an ordinary one, or hex.decode for binary data"
	adviceCatch      = "errors cannot be caught; check first, or pass a default, as in json.decode(text, None) " +
		"or int(text, default=None)"
	adviceChain     = "comparisons cannot be chained; write a < b and b < c"
	adviceDivision  = "there are no floats, so divide with //, which rounds down"
	adviceFloat     = "there are no floats, so count in a smaller unit, such as cents"
	adviceGlobal    = "global variables are constant; keep what changes in the state"
	adviceImport    = "a program is one file, and imports nothing; modules such as json are always available"
	adviceNesting   = "the code is nested more than 50 deep; move a part into a variable or a function"
	adviceParameter = "parameters must be in the order: required, optional, *args, named only, **kwargs"
	adviceSet       = "there are no sets, so use a list, or the keys of a dict"
	adviceTarget    = `this cannot be assigned to; assign to a variable, or to an element such as x[0] or x["name"]`
	adviceType      = `compare type(x) with "string", "int", "bool", "list", "tuple", "dict" or "NoneType"`
	adviceUnknown   = "this is not part of the language"
)

// keywordAdvice covers the words that Starlark reserves but does not use.
var keywordAdvice = map[string]string{
	"async":    "there is no async; write an ordinary function",
	"await":    "there is no await; call the function directly",
	"class":    "there are no classes; use dicts and functions",
	"del":      "there is no del; write x.pop(key)",
	"except":   adviceCatch,
	"finally":  adviceCatch,
	"global":   adviceGlobal,
	"import":   adviceImport,
	"is":       `there is no operator "is"; write == or !=, as in x == None`,
	"nonlocal": "an outer variable cannot be assigned; return the value, or keep it in a dict",
	"raise":    `there is no raise; write fail("reason")`,
	"try":      adviceCatch,
	"with":     "there is no with statement; use an assignment",
	"yield":    "there are no generators; return a list",
}

// nameAdvice covers the names that authors know from Python, JSON or other dialects of Starlark.
var nameAdvice = map[string]string{
	"assert":     adviceAssert,
	"bin":        `write "{:b}".format(n)`,
	"bytearray":  adviceBytes,
	"bytes":      adviceBytes,
	"datetime":   "use pbft.time_us, pbft.parse_time and pbft.format_time",
	"dir":        "use a dict, and write x.keys()",
	"filter":     "write [x for x in items if condition]",
	"float":      adviceFloat,
	"format":     `write "{}".format(x)`,
	"frozenset":  adviceSet,
	"getattr":    "use a dict, and write x.get(name)",
	"hasattr":    "use a dict, and write name in x",
	"hash":       "use pbft.sha256",
	"hashlib":    "use pbft.sha256",
	"hex":        `write "%x" % n for a number, or hex.encode(data) and hex.decode(text) for a string`,
	"isinstance": adviceType,
	"iter":       "use a for loop",
	"map":        "write [f(x) for x in items]",
	"math":       "use //, pow, divmod or muldiv",
	"next":       "use a for loop or an index",
	"null":       "write None",
	"random":     "use pbft.seed",
	"re":         "use the methods of strings, such as split, strip and isalnum",
	"round":      adviceFloat,
	"set":        adviceSet,
	"struct":     "use a dict",
	"time":       "use pbft.time_us",

	"base64.b64decode": "write base64.decode",
	"base64.b64encode": "write base64.encode",
	"json.dumps":       "write json.encode",
	"json.loads":       "write json.decode",
}

var methodAdvice = map[string]string{
	"add":       adviceSet,
	"casefold":  "use lower",
	"center":    `write "{:^10}".format(x)`,
	"decode":    "a string already holds bytes, so leave out the conversion",
	"digest":    "write hex.decode(pbft.sha256(data))",
	"discard":   adviceSet,
	"encode":    "a string already holds bytes, so leave out the conversion",
	"fromkeys":  "write {key: value for key in keys}",
	"has_key":   "write key in x",
	"hex":       "write hex.encode(x)",
	"hexdigest": "pbft.sha256(data) already returns hex",
	"isdecimal": "use isdigit",
	"isnumeric": "use isdigit",
}

// rewordings replaces the messages of the parser and the resolver. The first fragment that occurs in one decides.
var rewordings = []struct{ fragment, advice string }{
	{fragment: "cannot reassign", advice: "this global name is already defined, and is constant; choose another name"},
	{fragment: "duplicate parameter", advice: "two parameters have the same name; rename one"},
	{fragment: "is repeated", advice: "two arguments have the same name; remove one"},
	{fragment: "excessive nesting", advice: adviceNesting},
	{fragment: "does not associate", advice: adviceChain},
	{fragment: "want indent", advice: "expected an indented block; write pass if it is to be empty"},
	{fragment: "indent", advice: "the indentation does not match that of the lines above"},
	{fragment: "in string", advice: "the string has no closing quote"},
	{fragment: "non-ASCII", advice: `an escape cannot give a byte above 127; use \u for a character, or hex.decode`},
	{fragment: "escape", advice: `the string has an invalid escape; write \\ for a backslash`},
	{fragment: "octal", advice: "a number cannot begin with 0, unless it is written like 0o17 or 0x1f"},
	{fragment: "trailing comma", advice: "a tuple that ends with a comma needs parentheses"},
	{fragment: "without else", advice: "a conditional expression needs both parts: a if condition else b"},
	{fragment: "got '=', want newline", advice: "assignments cannot be chained; write one for each variable"},
	{fragment: "got '=',", advice: "an assignment is not allowed here; to compare, write =="},
	{fragment: "got else", advice: "this else belongs to no if; a loop cannot have one"},
	{fragment: "got '*", advice: "a star unpacks only in calls; use slices, + for lists, or | for dicts"},
	{fragment: "want ':'", advice: "expected a colon"},
	{fragment: "want ','", advice: "expected a comma or a closing bracket"},
	{fragment: "want primary", advice: "expected a value, such as a name, a number or a string"},
	{fragment: "want newline", advice: "expected the end of the statement; check for a missing operator or bracket"},
	{fragment: "not an identifier", advice: "expected a name that is not a reserved word"},
	{fragment: "not within a function", advice: "if, for, while and return are allowed only inside a function"},
	{fragment: "not in a loop", advice: "break and continue are allowed only inside a loop"},
	{fragment: "assign", advice: adviceTarget},
	{fragment: "limit is 255", advice: "a call can list at most 255 arguments; pass a list or a dict"},
	{fragment: "parameter", advice: adviceParameter},
	{fragment: "arg", advice: "arguments must be in the order: positional, name=value, one *args, one **kwargs"},
	{fragment: "load", advice: adviceImport},
}

func reword(message string) string {
	for _, r := range rewordings {
		if strings.Contains(message, r.fragment) {
			return r.advice
		}
	}
	return "the syntax is not valid; check the brackets, commas and operators"
}
