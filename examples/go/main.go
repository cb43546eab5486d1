// This program votes for a number, and waits until the ballot ends. docs/clients.md shows how
// to build it.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	api "vote/gen/quorate/v1"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	if len(os.Args) != 7 {
		log.Fatal("usage: vote HOST:PORT CA CERT KEY TX_ID NUMBER")
	}
	address, ca, cert, key, txID, number := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5], os.Args[6]

	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(cert, key))}}
	if !config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(ca))) {
		log.Fatalf("%s holds no certificate", ca)
	}
	node := must(grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(config))))
	defer node.Close()

	// If the deadline passes, the vote may or may not be recorded. Sending it again is safe.
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	answer := must(api.NewVoteServiceClient(node).Submit(ctx, &api.SubmitRequest{
		TxId: txID,
		Vote: &api.SubmitRequest_Number{Number: must(strconv.ParseUint(number, 10, 64))},
		Wait: api.WaitFor_WAIT_FOR_CONFIRMED,
	}))
	fmt.Println(answer.Ballot.State)
}
