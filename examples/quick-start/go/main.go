// SPDX-License-Identifier: Apache-2.0
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	client, err := kgo.NewClient(
		kgo.SeedBrokers("localhost:9092"),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
	)
	check(err)
	defer client.Close()

	record := &kgo.Record{Topic: "orders", Key: []byte("order-17"), Value: []byte("paid")}
	check(client.ProduceSync(ctx, record).FirstErr())
	fmt.Println("produced at offset", record.Offset)

	fetches := client.PollFetches(ctx)
	check(fetches.Err())
	for _, record := range fetches.Records() {
		fmt.Printf("consumed %s: %s\n", record.Key, record.Value)
	}
	check(client.CommitUncommittedOffsets(ctx))
}
