package command

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// noCgroupLimit is the size, in bytes, at or above which a limit is treated as absent. Version 1 of cgroups has no
// keyword for "unlimited", and shows the largest multiple of the page size instead.
const noCgroupLimit = 1 << 62

// cgroupLimit returns the lowest memory limit of this process's control groups and their ancestors. root is the root of
// the file system. A limit that cannot be read or parsed is ignored.
func cgroupLimit(root fs.FS) (lowest memoryLimit) {
	groups := readText(root, "/proc/self/cgroup")
	for line := range strings.Lines(readText(root, "/proc/self/mountinfo")) {
		m, ok := parseCgroupMount(line)
		if !ok {
			continue
		}
		inside, ok := m.locate(groups)
		for ; ok; inside, ok = path.Dir(inside), inside != "/" {
			for _, l := range m.limits(root, path.Join(m.point, inside)) {
				if l.bytes > 0 && l.bytes < noCgroupLimit && (lowest.bytes == 0 || l.bytes < lowest.bytes) {
					lowest = l
				}
			}
		}
	}
	return lowest
}

func readText(root fs.FS, name string) string {
	b, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/")) // A missing file is treated as empty.
	return string(b)
}

// A cgroupMount is a mounted hierarchy of control groups that may limit memory.
type cgroupMount struct {
	root  string // root is the group that is visible at point. In a container it is often the container's own.
	point string
	v2    bool
}

// mountEscapes decodes the characters that mountinfo writes in octal.
var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parseCgroupMount parses a line of /proc/self/mountinfo. It reports false unless the line describes a cgroup hierarchy
// that can limit memory.
func parseCgroupMount(line string) (m cgroupMount, ok bool) {
	before, after, _ := strings.Cut(line, " - ")
	mount := strings.Fields(before)
	system := strings.Fields(after)
	if len(mount) < 5 || len(system) < 2 {
		return m, false
	}
	m = cgroupMount{root: mountEscapes.Replace(mount[3]), point: mountEscapes.Replace(mount[4]),
		v2: system[0] == "cgroup2"}
	return m, m.v2 || (system[0] == "cgroup" && listsMemory(system[len(system)-1]))
}

func listsMemory(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }

// locate returns the path of the process's group below the mount point. groups is the text of /proc/self/cgroup. It
// reports false if the mount does not show that group.
func (m cgroupMount) locate(groups string) (inside string, ok bool) {
	for line := range strings.Lines(groups) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(f) < 3 || (m.v2 && f[1] != "") || (!m.v2 && !listsMemory(f[1])) {
			continue
		}
		inside, ok = strings.CutPrefix(f[2]+"/", strings.TrimSuffix(m.root, "/")+"/")
		// A group outside the process's cgroup namespace has a path that begins with "..".
		return path.Join("/", inside), ok && !strings.HasPrefix(inside, "../")
	}
	return "", false
}

// limits returns the limits of the group in dir. A limit that is not a number, such as "max", is returned as 0.
func (m cgroupMount) limits(root fs.FS, dir string) []memoryLimit {
	read := func(name, label string) memoryLimit {
		name = path.Join(dir, name)
		_, text, _ := strings.Cut(readText(root, name), label)
		text, _, _ = strings.Cut(text, "\n")
		bytes, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		return memoryLimit{bytes: bytes, source: name}
	}
	if m.v2 { // Above memory.high the kernel slows the process down so much that its peers give up on it.
		return []memoryLimit{read("memory.max", ""), read("memory.high", "")}
	}
	// The limit in memory.stat also covers ancestors that the mount does not show.
	return []memoryLimit{read("memory.limit_in_bytes", ""), read("memory.stat", "hierarchical_memory_limit ")}
}
