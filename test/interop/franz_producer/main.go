// SPDX-License-Identifier: Apache-2.0

// A franz-go producer for reused_sequences.py, which describes its arguments, input and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func produce(client *kgo.Client, values []string) error {
	for _, value := range values {
		if err := client.ProduceSync(context.Background(), kgo.StringRecord(value)).FirstErr(); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	bootstrap, topic, id := os.Args[1], os.Args[2], os.Args[3]
	options := []kgo.Opt{kgo.SeedBrokers(bootstrap), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression())}
	if id != "" {
		options = append(options, kgo.TransactionalID(id))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if id != "" {
			check(client.BeginTransaction())
		}
		err := produce(client, strings.Fields(lines.Text()))
		if id != "" {
			check(client.EndTransaction(context.Background(), kgo.TransactionEndTry(err == nil)))
		}
		if err != nil {
			fmt.Println("failed:", err)
		} else {
			fmt.Println("ok")
		}
	}
}
