package trade

import (
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/pkg/status"
)

// AnnotationForwarding on a server's Node holds a ForwardingFault, and is absent or empty while there is none.
const AnnotationForwarding = "atoll.dev/mqtt-fault"

// ForwardingFault describes why MQTT messages wait or were dropped: a line with the cause, and a line with the remedy.
func ForwardingFault(cause, remedy string) string {
	return strings.ReplaceAll(cause, "\n", " ") + "\n" + remedy
}

func (f Facts) forwardingReasons() (out []reason) {
	for _, node := range slices.Sorted(maps.Keys(f.ForwardingFaults)) {
		cause, remedy, _ := strings.Cut(f.ForwardingFaults[node], "\n")
		out = append(out, reason{TradeReason: status.TradeReason{
			Cause: status.ForwardingFailing, Text: "on " + node + ", " + cause, Remedy: remedy, Names: []string{node},
		}})
	}
	return out
}
