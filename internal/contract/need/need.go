// Package need reads the label that says whether a shop can trade without a workload. The verdict, the fleet agent and
// the scheduler must agree on its meaning.
package need

import (
	"cmp"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Label is set on a workload or its pod template.
const Label = "atoll.dev/needed-to-trade"

// Value is the meaning of Label.
type Value int

// The label is absent, "true" or "false".
const (
	Unstated Value = iota
	Needed
	NotNeeded
)

// Of interprets the label's values on a workload and on its pods. The workload's wins.
func Of(workload, pod string) Value {
	// Other spellings have one meaning too, and an ignored label would call a dead shop healthy.
	switch strings.ToLower(cmp.Or(workload, pod)) {
	case "true", "yes":
		return Needed
	case "false", "no":
		return NotNeeded
	}
	return Unstated
}

// MarksGuest reports whether the namespace marker shows that a failover has brought namespace from another site. The
// fleet agent gives each guest a namespace kube-system--SITE, and the same suffix to its other namespaces.
func MarksGuest(marker, namespace string) bool {
	site, found := strings.CutPrefix(marker, metav1.NamespaceSystem+"--")
	return found && strings.HasSuffix(namespace, "--"+site)
}
