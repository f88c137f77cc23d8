// Package gateway is a replica's public port: gRPC, JSON over HTTP/1.1, health checks
// and reflection on one listener, and webhooks, the POSTs to reply URLs.
//
// A service (api.go) or a session stream (stream.go) validates a
// request and encodes its group once; Backend.Submit passes it to the core. Outcomes
// return through DeliverBlock to session streams, DeliverReply to callers that wait for
// f+1 equal outcomes (collector.go), and PostReply to reply URLs. For a client with one
// connection, this replica collects vouchers (subscriptions.go, quorumread.go) or gives them
// (vouch.go).
//
// No client can block the replica or make it use unbounded memory:
//
//	what                      limit                         beyond the limit
//	connections               share of file descriptors     the one that has been idle
//	                          (maxConns)                    longest is closed
//	gRPC calls                maxCalls                      the connection with the most
//	                                                        calls is closed
//	received bytes that no    maxRecvBytes in all,          the connection with the
//	gRPC call has read        recvTimeout each              oldest ones is closed
//	HTTP body, decompressed   twice max_batch_bytes         413
//	HTTP bodies and unary     maxBodies in all              RESOURCE_EXHAUSTED, 429
//	gRPC messages in use
//	receive buffers of        maxKept in all                buffers are not reused
//	session streams
//	waiting callers           maxWaiters in all,            RESOURCE_EXHAUSTED, 429
//	                          maxSameWaiters per request
//	sessions                  maxHandles per stream,        the session is refused
//	                          maxSessions in all
//	streams per session       maxSubscribers                the oldest is unsubscribed
//	sessions with vouchers    maxSubscriptions              the client connects to all
//	reads for one caller      maxQuorumReads and            the read is ordered
//	                          maxReadResults in all
//	queued replies            outboxBytes per stream,       the stream is closed
//	                          maxOutboxes in all
//	scrapes of /metrics       maxScrapes at once            429
//	queued webhooks           maxHostQueued per host,       the oldest is dropped and
//	                          maxPostBytes in all           counted
package gateway
