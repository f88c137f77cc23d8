// Command replies prints what is posted to http://localhost:20001/reply. Name that URL as the client_url of a request
// to see each replica's reply. See docs/api.md.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"time"
)

const maxReply = 16 << 20

func main() {
	address := flag.String("listen", "localhost:20001", "the `address` to listen on")
	flag.Parse()

	listener, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("Waiting for replies at http://%s/reply. Press Ctrl-C to stop.\n", *address)

	http.HandleFunc("POST /reply", printReply)
	server := &http.Server{ReadTimeout: time.Minute}
	log.Fatal(server.Serve(listener))
}

func printReply(w http.ResponseWriter, r *http.Request) {
	reply, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxReply))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	fmt.Printf("%s\n", bytes.TrimSpace(reply))
}
