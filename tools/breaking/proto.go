package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	protoPackage     = "pbft.v1"
	generatedPackage = "pbftv1"

	// bufFoundBreaks is the exit code of a buf that has done its work, and objects to something.
	bufFoundBreaks = 100
)

// compareProto has buf compare the proto files of the working directory with those of the release.
func compareProto(buf, sources string) ([]breakage, error) {
	image, err := output(sources, buf, "build", "--as-file-descriptor-set", "--exclude-imports", "-o", "-")
	if err != nil {
		return nil, err
	}
	var released descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(image, &released); err != nil {
		return nil, fmt.Errorf("the descriptors of the release: %w", err)
	}

	report, err := output(".", buf, "breaking", "--against", sources, "--error-format", "json")
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != bufFoundBreaks) {
		return nil, err
	}
	return readReport(string(report), indexProto(&released))
}

// A mention is how buf refers to an element: by the short name of a message, an enum or a service, and for one of their
// members also by its number, or by its name if it has no number.
type mention struct{ owner, member string }

// protoIndex holds the full names for each mention. Nested types can share a short name, so there may be several.
type protoIndex map[mention][]string

func indexProto(set *descriptorpb.FileDescriptorSet) protoIndex {
	x := protoIndex{}
	for _, file := range set.GetFile() {
		x.addTypes(file.GetPackage(), file.GetMessageType(), file.GetEnumType())
		for _, s := range file.GetService() {
			for _, m := range s.GetMethod() {
				x.add(file.GetPackage(), s.GetName(), m.GetName(), m.GetName())
			}
		}
	}
	return x
}

func (x protoIndex) addTypes(scope string, messages []*descriptorpb.DescriptorProto,
	enums []*descriptorpb.EnumDescriptorProto) {
	for _, m := range messages {
		for _, f := range m.GetField() {
			x.add(scope, m.GetName(), strconv.Itoa(int(f.GetNumber())), f.GetName())
		}
		for _, o := range m.GetOneofDecl() {
			x.add(scope, m.GetName(), o.GetName(), o.GetName())
		}
		x.addTypes(scope+"."+m.GetName(), m.GetNestedType(), m.GetEnumType())
	}

	for _, e := range enums {
		for _, v := range e.GetValue() {
			x.add(scope, e.GetName(), strconv.Itoa(int(v.GetNumber())), v.GetName())
		}
	}
}

func (x protoIndex) add(scope, owner, member, name string) {
	m := mention{owner: owner, member: member}
	x[m] = append(x[m], scope+"."+owner+"."+name)
}

// buf reports no names apart from those in its sentences, and its positions refer to the new files.
var (
	aboutMember = regexp.MustCompile(`(?i)(?:field|value|rpc|oneof) "([^"]+)".*? on (?:message|enum|service) "([^"]+)"`)
	aboutType   = regexp.MustCompile(`^(?:Previously present (?:message|enum|service)|Message|Enum|Service) "([^"]+)"`)
	aboutFile   = regexp.MustCompile(`^Previously present file "([^"]+)"`)
)

// readReport returns the breakages in the output of buf breaking, under the names that they had in the release.
func readReport(report string, released protoIndex) ([]breakage, error) {
	var found []breakage
	for line := range strings.Lines(report) {
		var objection struct{ Path, Type, Message string }
		if err := json.Unmarshal([]byte(line), &objection); err != nil {
			return nil, fmt.Errorf("buf has printed %q: %w", line, err)
		}
		if objection.Type == "COMPILE" {
			return nil, fmt.Errorf("%s does not compile: %s", objection.Path, objection.Message)
		}

		for _, name := range released.subjects(objection.Path, objection.Message) {
			found = append(found, breakage{name: name, api: inProtobuf, detail: objection.Message})
		}
	}
	return found, nil
}

// subjects returns what a sentence of buf is about. Anything that it does not recognise is put down to the file.
func (x protoIndex) subjects(file, sentence string) []string {
	if match := aboutMember.FindStringSubmatch(sentence); match != nil {
		owner := match[2][strings.LastIndex(match[2], ".")+1:]
		if names := x[mention{owner: owner, member: match[1]}]; names != nil {
			return names
		}
	}
	if match := aboutType.FindStringSubmatch(sentence); match != nil {
		return []string{protoPackage + "." + strings.TrimPrefix(match[1], protoPackage+".")}
	}
	if match := aboutFile.FindStringSubmatch(sentence); match != nil {
		file = match[1]
	}
	return []string{strings.TrimPrefix(file, "proto/")}
}

// isGeneratedFrom reports whether a Go name may stem from an element of the proto files. The generators surround the
// element's outermost and innermost name with words of their own, as in UnimplementedClusterServiceServer.Prove. A
// wrong match hides little, because buf reports each broken element itself.
func isGeneratedFrom(goName, protoName string) bool {
	rest, isGenerated := strings.CutPrefix(goName, generatedPackage+".")
	element, isElement := strings.CutPrefix(protoName, protoPackage+".")
	if !isGenerated || !isElement {
		return false
	}

	fold := func(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }
	parts := strings.Split(fold(element), ".")
	if len(parts) > 2 {
		parts = slices.Delete(parts, 1, len(parts)-1) // The constants of a nested enum leave out its name.
	}

	rest = fold(rest)
	for _, part := range parts {
		var ok bool
		if _, rest, ok = strings.Cut(rest, part); !ok {
			return false
		}
	}
	return true
}
