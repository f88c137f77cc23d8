//go:build linux

package main

import (
	"errors"
	"fmt"
	"strings"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// A call can succeed although its operation has failed, and a failure is often cheaper than the real work. These checks
// keep such answers out of the figures.

var errNoValue = errors.New("a key that was stored earlier has no value")

// checkValue returns an error unless a read has returned a value of the kind that the loads store. kv reports a failure
// in place of the value, as NOT_FOUND or as a sentence.
func (s shape) checkValue(value string) error {
	if _, bytes := s.size(); len(value) != bytes || strings.Contains(value, " ") {
		return fmt.Errorf("a read returned %.200q, want a value of %d letters", value, bytes)
	}
	return nil
}

// checkEntries returns an error unless a list has all the entries that it has asked for.
func (s shape) checkEntries(listed int) error {
	if listed != s.Entries {
		return fmt.Errorf("a list returned %d entries, want %d", listed, s.Entries)
	}
	return nil
}

// checkFresh returns an error unless a put was executed for the first time, under the idempotency key that was sent.
func checkFresh(sent, honoured string, repeated bool) error {
	switch {
	case honoured != sent:
		return errors.New("the answer to a put does not name its idempotency key")
	case repeated:
		return errors.New("a put with a new idempotency key was answered as a repeat")
	}
	return nil
}

// checkPut returns an error unless the replicas have executed a put, and kv has accepted it.
func checkPut(status pbftv1.ReplyStatus, result string) error {
	if status != pbftv1.ReplyStatus_REPLY_STATUS_OK || result != "OK" {
		return fmt.Errorf("a put got the status %v and the result %.200q, want OK for both", status, result)
	}
	return nil
}

// replyStatus returns the status with the given name, or the unspecified one if there is none.
func replyStatus(name string) pbftv1.ReplyStatus {
	return pbftv1.ReplyStatus(pbftv1.ReplyStatus_value[name])
}

// checkRevision returns an error unless etcd has given a put a revision.
func checkRevision(revision int64) error {
	if revision <= 0 {
		return errors.New("the answer to a put names no revision")
	}
	return nil
}
