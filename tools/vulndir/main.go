// Command vulndir converts the reports in golang.org/x/vulndb, at the version pinned in tools/go.mod, into a database
// directory for govulncheck -db. A scan then needs no network access other than the Go module proxy:
//
//	go -C tools run ./vulndir DIR
//	govulncheck -db file://DIR ./...
//
// The format is described at https://go.dev/security/vuln/database#api. It consists of an index of modules, the time of
// the latest change, and one file for each report.
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

const vulndb = "golang.org/x/vulndb"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go -C tools run ./vulndir DIR (DIR is created, and must be empty if it already "+
			"exists)")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "vulndir:", err)
		os.Exit(1)
	}
}

func run(dst string) error {
	src, err := reportDir()
	if err != nil {
		return err
	}
	reports, err := readReports(src)
	if err != nil {
		return err
	}
	if err := layOut(dst, src, reports); err != nil {
		return err
	}
	fmt.Printf("%d reports in %s\n", len(reports), dst)
	return nil
}

// reportDir downloads the pinned module, if necessary, and returns the directory with
// its reports.
func reportDir() (string, error) {
	cmd := exec.Command("go", "mod", "download", "-json", vulndb)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output() // If the command fails, the reason is in its JSON output.
	var m struct{ Dir, Error string }
	if jsonErr := json.Unmarshal(out, &m); jsonErr != nil {
		return "", fmt.Errorf("%s: %w; run it in tools/, whose go.mod pins %s", cmd, errors.Join(err, jsonErr), vulndb)
	}
	if m.Error != "" {
		return "", fmt.Errorf("download %s: %s", vulndb, m.Error)
	}
	return filepath.Join(m.Dir, "data", "osv"), nil
}

// report is the part of an OSV report that the index needs.
type report struct {
	ID       string    `json:"id"`
	Modified time.Time `json:"modified"`
	Affected []struct {
		Package struct {
			Name string `json:"name"` // Name is a module path, "stdlib" or "toolchain".
		} `json:"package"`
	} `json:"affected"`
}

func readReports(dir string) ([]report, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no reports in %s: this version of %s keeps them elsewhere; update reportDir", dir, vulndb)
	}
	reports := make([]report, 0, len(files))
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			return nil, err
		}
		var r report
		if err := json.Unmarshal(b, &r); err != nil {
			return nil, fmt.Errorf("report %s: %w", f, err)
		}
		if want := r.ID + ".json"; filepath.Base(f) != want {
			return nil, fmt.Errorf("report %s has the id %q, and would not be found: its file must be called %s", f, r.ID, want)
		}
		reports = append(reports, r)
	}
	return reports, nil
}

// module is an entry of index/modules.json. The optional fixed version is omitted:
// govulncheck reads it from the report.
type module struct {
	Path  string      `json:"path"`
	Vulns []vulnEntry `json:"vulns"`
}

type vulnEntry struct {
	ID       string    `json:"id"`
	Modified time.Time `json:"modified"`
}

// index returns the affected modules, sorted by path, each with its reports in their original order. It also returns
// the time of the latest change, which is zero if no report has one.
func index(reports []report) (modules []module, newest time.Time) {
	vulns := map[string][]vulnEntry{}
	for _, r := range reports {
		if r.Modified.After(newest) {
			newest = r.Modified
		}
		entry := vulnEntry{r.ID, r.Modified}
		for _, a := range r.Affected { // A module may be listed more than once.
			if path := a.Package.Name; !slices.Contains(vulns[path], entry) {
				vulns[path] = append(vulns[path], entry)
			}
		}
	}
	for path, v := range vulns {
		modules = append(modules, module{path, v})
	}
	slices.SortFunc(modules, func(a, b module) int { return cmp.Compare(a.Path, b.Path) })
	return modules, newest
}

// layOut writes the database to dst. Its ID directory is a symbolic link to src, the read-only reports in the module
// cache.
func layOut(dst, src string, reports []report) error {
	if found, err := os.ReadDir(dst); err == nil && len(found) > 0 {
		return fmt.Errorf("%s already contains %s: name an empty or new directory", dst, found[0].Name())
	}
	if err := os.MkdirAll(filepath.Join(dst, "index"), 0o755); err != nil {
		return err
	}
	if err := os.Symlink(src, filepath.Join(dst, "ID")); err != nil {
		return err
	}
	modules, newest := index(reports)
	return errors.Join(
		writeJSON(filepath.Join(dst, "index", "db.json"), map[string]time.Time{"modified": newest}),
		writeJSON(filepath.Join(dst, "index", "modules.json"), modules),
	)
}

func writeJSON(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	return os.WriteFile(path, b, 0o644)
}
