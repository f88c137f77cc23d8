package program

import "github.com/pbft-go/pbft/internal/program/script"

// ChecksSpaces reports whether a source uses pbft.check_space, without which it cannot enforce a space. Whether it does
// so before every write is for its reviewers to judge.
func ChecksSpaces(source string) bool { return script.Uses(source, "pbft", "check_space") }
