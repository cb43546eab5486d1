// Benchmark prints how many votes a second the SDK submits to the current context's node.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	quorate "github.com/quorate/quorate/sdk/go"
)

func main() {
	count := flag.Uint64("votes", 20_000, "the number of votes")
	flag.Parse()
	client, err := quorate.NewClientFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	start := time.Now()
	var votes []quorate.Vote
	for i := range *count {
		votes = append(votes, quorate.Number(fmt.Sprint("go-", i), i))
	}
	for _, result := range client.VoteMany(context.Background(), votes) {
		if result.Err != nil {
			log.Fatal(result.Err)
		}
	}
	fmt.Printf("go: %.0f votes/s\n", float64(*count)/time.Since(start).Seconds())
}
