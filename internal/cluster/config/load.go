package config

import (
	"bytes"
	_ "embed" // for local.yaml
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/phrase"
)

// maxFile is the maximum size of the file, in bytes. A file with 64 replicas needs about one percent of it.
const maxFile = 1 << 20

// Load reads and validates a configuration file.
func Load(path string) (*Config, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	c, err := Parse(path, data)
	if err == nil {
		c.File = path
	}
	return c, err
}

// LoadForClient is like Load, but ignores top-level keys that this release does not know, and returns their names. A
// client should use it in order to keep working with the files of a newer cluster. The client should report the ignored
// keys to its user, because they may be misspelt. A replica must use Load.
func LoadForClient(path string) (c *Config, ignored []string, err error) {
	data, err := readFile(path)
	if err != nil {
		return nil, nil, err
	}
	p := &parser{file: path, lenient: true}
	if c, err = p.parse(data); err == nil {
		c.File = path
	}
	return c, p.ignored, err
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration: %w", escape.RedactError(err))
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration: %w", err)
	}
	return data, nil
}

// Parse parses and validates the contents of a configuration file. The error lists the problems one per line, each with
// its key, the value and what is required. Unless name is empty, each line also begins with name and a line number.
func Parse(name string, data []byte) (*Config, error) {
	return (&parser{file: name}).parse(data)
}

func (p *parser) parse(data []byte) (*Config, error) {
	p.lines = map[string]int{}
	p.config = defaults()

	root := p.document(data)
	if root == nil {
		return nil, p.problems()
	}

	p.read(root)
	if len(p.errs) > 0 {
		return nil, p.problems()
	}

	p.config.readJoining(p.text)
	p.noteOmitted()
	p.config.HadPasswords = passwordsMark.Match(p.text)
	return p.config, nil
}

// parser turns one file into a validated configuration.
type parser struct {
	file   string
	text   []byte         // the file's contents, converted to UTF-8
	lines  map[string]int // the line number of each key in the file, by its full name
	config *Config
	errs   []error

	lenient bool     // whether unknown top-level keys are ignored
	ignored []string // the keys that were ignored

	omitted int  // the number of further problems that did not fit into errs
	damaged bool // whether the file contains invalid UTF-8
}

// read fills in the configuration from the file's top-level node, and validates it.
func (p *parser) read(root *yaml.Node) {
	p.root(root)
	p.applyEtcdDefaults()
	if len(p.errs) == 0 { // Checking combinations of invalid values would only produce confusing errors.
		p.check()
	}
}

// document parses the file's only document. It returns nil after an error.
func (p *parser) document(data []byte) *yaml.Node {
	if len(data) > maxFile {
		p.fail(0, "the file is larger than the limit of %s", bytesText(maxFile))
		return nil
	}
	text := p.decode(data)
	p.text = text
	var root *yaml.Node
	for dec := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		err := dec.Decode(&doc)
		switch {
		case errors.Is(err, io.EOF):
			if root == nil {
				p.fail(0, "the file is empty; it needs at least the key %q", keyNodes)
			}
			return root
		case err != nil:
			p.syntax(text, err)
			return nil
		}
		switch {
		case len(doc.Content) != 1 || isNull(doc.Content[0]): // Ignore an empty document before or after "---".
		case root != nil:
			p.fail(doc.Line, "a second YAML document begins here, but the file must contain only one")
			return nil
		default:
			root = doc.Content[0]
		}
	}
}

var yamlError = regexp.MustCompile(phrase.YAMLError)

// syntax reports an error of the YAML library in the usual format.
func (p *parser) syntax(text []byte, err error) {
	line := 0
	problem := err.Error()
	if m := yamlError.FindStringSubmatch(problem); m != nil {
		line, _ = strconv.Atoi(m[1]) // The line is 0 if the library does not report one.
		problem = m[2]
	}
	if at, cause := blame(text, line); at > 0 {
		line = at
		problem = cause
	}
	p.fail(line, "invalid YAML: %s", problem)
}

//go:embed local.yaml
var local []byte

// Local returns the text of a configuration file for a cluster on this machine, for users who do not have one yet.
// It lists only addresses.
func Local() []byte { return local }
