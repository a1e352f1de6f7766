// SPDX-License-Identifier: Apache-2.0

// Checks a table history on the standard input with Porcupine, and prints Ok, Illegal or Unknown.
// test/history/README.md describes the format. Local reads and watches are skipped.
package main

import (
	"bufio"
	"fmt"
	"log"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The values of the keys of one group; 0 means that the key does not exist.
type state [4]int64

type step struct {
	action             string
	key, value, amount int64
}

type operation struct {
	kind, group string
	steps       []step
}

var stepPattern = regexp.MustCompile(`^(read|exists|write|add):([0-3])(?:=(-?\d+))?(?:\+(\d+))?(?:@\d+)?$`)

func number(text string) int64 {
	value, err := strconv.ParseInt(text, 10, 64)
	if err != nil && text != "" {
		log.Fatal(err)
	}
	return value
}

func apply(before, input, _ any) (bool, any) {
	op, after, holds := input.(operation), before.(state), true
	for _, step := range op.steps {
		switch value := &after[step.key]; step.action {
		case "read":
			holds = holds && *value == step.value
		case "exists":
			holds = holds && *value != 0
		case "write":
			*value = step.value
		case "add":
			*value += step.amount
			holds = holds && (step.value == 0 || *value == step.value)
		}
	}
	if !holds {
		return op.kind != "ok", before
	}
	return op.kind != "rejected", after
}

func byGroup(history []porcupine.Operation) (parts [][]porcupine.Operation) {
	groups := map[string][]porcupine.Operation{}
	for _, op := range history {
		group := op.Input.(operation).group
		groups[group] = append(groups[group], op)
	}
	for _, part := range groups {
		parts = append(parts, part)
	}
	return parts
}

func main() {
	var history []porcupine.Operation
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if len(words) == 0 || words[0] == "#" || words[0] == "local" || words[0] == "watch" {
			continue
		}
		op, end := operation{kind: words[0], group: words[1]}, number(words[4])
		for _, word := range words[5:] {
			match := stepPattern.FindStringSubmatch(word)
			if match == nil {
				log.Fatalf("malformed step %q", word)
			}
			op.steps = append(op.steps, step{match[1], number(match[2]), number(match[3]), number(match[4])})
		}
		if op.kind == "unknown" {
			end = math.MaxInt64 // Taking effect after everything else is the same as having no effect.
		}
		history = append(history, porcupine.Operation{ClientId: int(number(words[2])), Input: op, Call: number(words[3]), Return: end})
	}
	model := porcupine.Model{Partition: byGroup, Init: func() any { return state{} }, Step: apply}
	fmt.Println(porcupine.CheckOperationsTimeout(model, history, 5*time.Minute))
}
