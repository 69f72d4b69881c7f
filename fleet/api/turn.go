package api

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// SiteTurn is the last operation that disturbed a node of a site.
// +k8s:openapi-gen=true
type SiteTurn struct {
	// Operation is reboot, host update, upgrade, retirement or volume migration.
	Operation string `json:"operation"`
	// Node is the disturbed node. It is cleared once the turn has ended and the node is no longer down.
	Node string `json:"node,omitempty"`
	// Since is when the hub heard of the turn.
	Since metav1.Time `json:"since"`
	// Ended is when the hub heard of the turn's end.
	Ended *metav1.Time `json:"ended,omitempty"`
}

// OpenAPIModelName is the name under which the API's description lists the type.
func (SiteTurn) OpenAPIModelName() string { return modelPrefix + "SiteTurn" }

// TakeTurn updates Turn from a report, after the report's nodes.
func (s *SiteStatus) TakeTurn(t wire.Turn, now time.Time) {
	at, was := metav1.NewTime(now.UTC().Truncate(time.Second)), s.Turn
	switch {
	case t.Node != "" && (was == nil || was.Ended != nil || was.Operation != t.Operation || was.Node != t.Node):
		s.Turn = &SiteTurn{Operation: t.Operation, Node: t.Node, Since: at}
	case t.Node == "" && was != nil && was.Node != "":
		if s.Turn = was.DeepCopy(); was.Ended == nil {
			s.Turn.Ended = &at
		}
		if !slices.ContainsFunc(s.Nodes, func(n SiteNode) bool { return n.Name == was.Node && !n.Ready }) {
			s.Turn.Node = ""
		}
	}
}
