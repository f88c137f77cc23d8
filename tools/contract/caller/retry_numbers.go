//go:build numbers

package main

import "github.com/pbft-go/pbft/client/pbftclient"

// Up to release 0.5, a program had only the number by which to retry a request.
type requestID = uint64

var (
	prepare = (*pbftclient.Session).NextNumber
	send    = (*pbftclient.Session).SubmitNumber
)

func idOf(unknown *pbftclient.UnknownError) requestID { return unknown.Number }
