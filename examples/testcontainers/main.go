// SPDX-License-Identifier: Apache-2.0

// Pyralog for Testcontainers. Run it with: go mod tidy && go run .
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
	"github.com/twmb/franz-go/pkg/kgo"
)

// runPyralog returns the container and its bootstrap address. The caller must terminate the container.
func runPyralog(ctx context.Context) (testcontainers.Container, string, error) {
	container, err := testcontainers.Run(ctx, "localhost/pyralog:0.5.0",
		testcontainers.WithExposedPorts("9092/tcp", "9194/tcp"),
		testcontainers.WithWaitStrategy(wait.ForHTTP("/ready").WithPort("9194/tcp")))
	if err != nil {
		return container, "", err
	}
	// The port is known only now.
	address, err := container.PortEndpoint(ctx, "9092/tcp", "")
	if err != nil {
		return container, "", err
	}
	status, _, err := container.Exec(ctx, []string{"pyralog", "config", "set", "network.kafka_advertised_address=" + address})
	if err == nil && status != 0 {
		err = fmt.Errorf("pyralog config set exited with status %d", status)
	}
	return container, address, err
}

func produce(ctx context.Context) error {
	container, address, err := runPyralog(ctx)
	defer testcontainers.TerminateContainer(container)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.AllowAutoTopicCreation())
	if err != nil {
		return err
	}
	defer client.Close()
	record, err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("hello")}).First()
	if err == nil {
		fmt.Println("wrote offset", record.Offset)
	}
	return err
}

func main() {
	if err := produce(context.Background()); err != nil {
		log.Fatal(err)
	}
}
