// Command ledger is a server that keeps the accounts of several banks which do not trust each other. It is the example
// of docs/application.md, and has all the flags and commands of pbftd.
//
// Each bank is a client of the cluster, and manages the accounts whose names start with the bank's name and a slash,
// such as north/anna. Operations are lines of text:
//
//	open ACCOUNT                       open an empty account
//	deposit ACCOUNT AMOUNT             add money that the bank has received outside the ledger
//	transfer FROM TO AMOUNT            pay into an account of any bank
//	hold FROM TO AMOUNT DURATION       reserve a payment for a time such as 90s, and return the id of the hold
//	capture ID                         collect a reserved payment, as the bank of TO
//	balance ACCOUNT                    read the balance, and how much of it is reserved
//	statement ACCOUNT [FIRST]          read up to 100 lines of the statement, starting at line FIRST
//
// Every change is also published as an event, whose topic is deposit, transfer, hold or expiry.
package main

import (
	"github.com/pbft-go/pbft/server/pbftd"
	"github.com/pbft-go/pbft/server/statemachine"
)

func main() {
	pbftd.Main(pbftd.Application{Name: "ledger", New: newLedger})
}

func newLedger() statemachine.StateMachine { return Ledger{} }
