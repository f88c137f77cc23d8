//go:build pin

package main

// This import keeps golang.org/x/vulndb in tools/go.mod, since `go mod tidy` drops modules that no Go file imports. It
// is the only package in that module that has no further dependencies.
import _ "golang.org/x/vulndb/cmd/vulnreport/color"
