// SPDX-License-Identifier: Apache-2.0

// Parses OTLP/JSON export requests with the OpenTelemetry collector's parser, and prints one line for each span.
// The parser skips fields that it does not know, so the caller must compare the lines with what it has sent.
package main

import (
	"fmt"
	"log"
	"os"

	"go.opentelemetry.io/collector/pdata/ptrace/ptraceotlp"
)

func main() {
	for _, path := range os.Args[1:] {
		request := ptraceotlp.NewExportRequest()
		body, err := os.ReadFile(path)
		if err == nil {
			err = request.UnmarshalJSON(body)
		}
		if err != nil {
			log.Fatalf("%s: %v", path, err)
		}
		for _, group := range request.Traces().ResourceSpans().All() {
			node, _ := group.Resource().Attributes().Get("pyralog.node")
			for _, span := range group.ScopeSpans().At(0).Spans().All() {
				fmt.Printf("%d|%s|%s|%s|%s|%d|%d|%d|%d|%s|%d\n", node.Int(), span.TraceID(), span.SpanID(), span.ParentSpanID(),
					span.Name(), span.Kind(), span.StartTimestamp(), span.EndTimestamp(), span.Status().Code(),
					span.Status().Message(), span.Attributes().Len())
			}
		}
	}
}
