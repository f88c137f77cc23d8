//go:build !numbers

package main

import "github.com/pbft-go/pbft/client/pbftclient"

type requestID = pbftclient.RequestID

var (
	prepare = (*pbftclient.Session).Prepare
	send    = (*pbftclient.Session).Send
	idOf    = (*pbftclient.UnknownError).ID
)
