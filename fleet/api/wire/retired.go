package wire

import (
	"fmt"
	"time"
)

// MaxRetired is how many retirements a report may list.
const MaxRetired = 100

// RetiredNode is a node that left its site through `atoll node retire`.
type RetiredNode struct {
	UID    string    `json:"uid"` // of the Node object; a replacement may have the same name
	Name   string    `json:"name"`
	At     time.Time `json:"at"`
	By     string    `json:"by,omitempty"` // the local user, as the site claims
	Reason string    `json:"reason,omitempty"`
	Keys   string    `json:"keys"` // destroyed, deleted or kept
}

func checkRetired(nodes []RetiredNode) error {
	if len(nodes) > MaxRetired {
		return fmt.Errorf("report: more than %d retired nodes", MaxRetired)
	}
	for i := range nodes {
		n := &nodes[i]
		for _, text := range []*string{&n.UID, &n.Name, &n.By, &n.Reason, &n.Keys} {
			*text = OneLine(*text)
		}
	}
	return nil
}
