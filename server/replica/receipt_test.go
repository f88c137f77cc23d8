package replica_test

import (
	"bytes"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Every request in a release's history has a receipt. The release kept the results of administrative requests only in
// the client table, from which the upgraded replicas recover them.
func TestAReleasedHistoryYieldsReceipts(t *testing.T) {
	etcdSample.run(t, func(c *foundedCluster) {
		c.start()
		old, err := pbftclient.ParseReceipt(c.read("receipt.json"))
		c.must(err)
		own, err := c.client("alice").Session(old.GetClient())
		c.must(err)
		_, err = own.SubmitNumber(c.ctx, request.MaxNumber/2, old.GetOp()) // This closes all earlier numbers.
		c.must(err)
		c.checkReceipt()

		auditor := c.client("admin-0")
		conn := auditor.ReplicaConn(0)
		log, err := pbftv1.NewAdminServiceClient(conn).ListLog(c.ctx, &pbftv1.ListLogRequest{Limit: 256})
		c.must(err)
		for _, batch := range log.GetEntries() {
			for _, q := range batch.GetRequests() {
				if !q.GetExecuted() {
					continue
				}
				s, err := auditor.Session(q.GetClient())
				c.must(err)
				if q.GetKind() == pbftv1.RequestKind_REQUEST_KIND_CONFIG {
					_, _ = s.SubmitNumber(c.ctx, request.MaxNumber/2, old.GetOp()) // The ids of other administrators refuse this.
				}
				r, err := s.Receipt(c.ctx, q.GetNumber())
				c.must(err)
				_, err = pbftclient.VerifyReceipt(c.cfg, r)
				if err != nil || r.GetN() != batch.GetHeader().GetN() || !bytes.Equal(r.GetOp(), q.GetOp()) {
					c.t.Errorf("the receipt for %v is %v (%v)", q, r, err)
				}
				if request.LacksResult(r.GetTombstone().GetDigest()) {
					c.t.Errorf("the receipt for %v has no result", q)
				}
			}
		}
	})
}
