package op

import (
	"fmt"
	"strings"
)

// Describe summarises an encoded operation and its result in human-readable form. The result may be empty. Describe
// returns false if the operation is not one of this application's.
func Describe(operation, result []byte) (opText, resultText string, ok bool) {
	var o Op
	if o.Decode(operation) != OK || o.Kind == 0 {
		return "", "", false
	}
	if r, err := DecodeResult(result); err == nil {
		resultText = r.describe()
	}
	return o.describe(), resultText, true
}

func (o *Op) describe() string {
	switch o.Kind {
	case KindRequest, KindPage:
		return o.Request.describe()
	case KindEvents:
		return fmt.Sprintf("watch from revision %d", o.At.Revision)
	case KindCompact:
		return fmt.Sprintf("compact %d", o.Revision)
	case KindRaise:
		return fmt.Sprintf("bump-revision %d", o.Revision)
	case KindGrant:
		return fmt.Sprintf("lease grant %016x for %d s", uint64(o.Lease), o.TTL)
	case KindRevoke:
		return fmt.Sprintf("lease revoke %016x", uint64(o.Lease))
	case KindKeepAlive:
		return fmt.Sprintf("lease keep-alive %016x", uint64(o.Lease))
	case KindTimeToLive:
		return fmt.Sprintf("lease timetolive %016x", uint64(o.Lease))
	case KindLeases:
		return "lease list"
	}
	return "status"
}

func (q *Request) describe() string {
	keys := fmt.Sprintf("%.60q", q.Key)
	if !q.Single() {
		keys += fmt.Sprintf(" to %.60q", q.End)
	}
	switch q.Kind {
	case Range:
		return "get " + keys
	case Put:
		return fmt.Sprintf("put %s %.60q", keys, q.Value)
	case Delete:
		return "del " + keys
	}
	return fmt.Sprintf("txn (comparisons: %d) then {%s} else {%s}",
		len(q.Compares), describeBranch(q.Success), describeBranch(q.Failure))
}

func describeBranch(requests []Request) string {
	const most = 2
	var texts []string
	for i := range min(most, len(requests)) {
		if requests[i].Kind == Txn {
			texts = append(texts, "txn")
		} else {
			texts = append(texts, requests[i].describe())
		}
	}
	if len(requests) > most {
		texts = append(texts, fmt.Sprintf("and %d more", len(requests)-most))
	}
	return strings.Join(texts, ", ")
}

func (r *Result) describe() string {
	outcome := "OK"
	switch {
	case r.Error != OK:
		return r.Error.Error()
	case r.Response.Kind == Range:
		outcome = fmt.Sprintf("%d found", r.Response.Count)
	case r.Response.Kind == Delete:
		outcome = fmt.Sprintf("%d deleted", r.Response.Deleted)
	case r.Response.Kind == Txn && !r.Response.Succeeded:
		outcome = "a comparison failed"
	}
	return fmt.Sprintf("%s, revision %d", outcome, r.Revision)
}
