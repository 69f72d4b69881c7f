package reference_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/operation"
)

const operationsHead = `# Operations

<!-- Generated from internal/contract/operation by scripts/reference. Do not edit. -->

Each column is an operation that is about to begin its next step, and each row is a fact about the site. An operation
that *yields* waits for at most %.0f minutes, and one with a dash proceeds. [Turns](../concepts/turns.md) explains the
operations and their order.

`

func operationsPage(*testing.T) string {
	words := map[operation.Action]string{
		operation.Proceed: "–", operation.Warn: "warns", operation.Yield: "yields", operation.Wait: "waits", operation.Refuse: "refused",
	}
	head := []string{"Site"}
	for _, op := range operation.Operations {
		head = append(head, string(op))
	}
	page := fmt.Sprintf(operationsHead, operation.Patience.Minutes()) + row(head...) + strings.Repeat("|---", len(head)) + "|\n"
	for _, r := range operation.Table {
		cells := []string{string(r.Fact)}
		if slices.Contains(operation.Operations[:], r.Fact) {
			cells[0] += " under way"
		}
		for _, action := range r.Actions {
			cells = append(cells, words[action])
		}
		page += row(cells...)
	}
	return page
}
