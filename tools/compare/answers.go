//go:build linux

package main

import (
	"errors"
	"fmt"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// A call can succeed although its operation has failed, and a failure is often cheaper than the real work. These checks
// keep such answers out of the figures.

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
