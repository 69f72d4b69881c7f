// Package retired is a site's record of its retired nodes. The fleet agent reports the record, so the hub also learns
// of a retirement that happened without an uplink.
package retired

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/versioned"
)

// The record is one entry of a ConfigMap in kube-system.
const (
	ConfigMap = "atoll-retired-nodes"
	Key       = "nodes.json"
)

const format versioned.Format = 1

const maxNodes = 100

// Keys says what became of a node's keys.
type Keys string

// The outcomes for the keys.
const (
	Destroyed Keys = "destroyed" // the disk is encrypted, and its key is gone
	Deleted   Keys = "deleted"   // the disk is not encrypted, so the deleted files may be recoverable
	Kept      Keys = "kept"      // the node could not be reached
)

// Node is one retirement.
type Node struct {
	UID    string    `json:"uid"` // of the Node object; a replacement may have the same name
	Name   string    `json:"name"`
	At     time.Time `json:"at"`
	By     string    `json:"by,omitempty"`
	Reason string    `json:"reason,omitempty"`
	Keys   Keys      `json:"keys"`
}

// Parse returns the latest 100 retirements, oldest first.
func Parse(text string) (nodes []Node, err error) {
	const name = "ConfigMap kube-system/" + ConfigMap
	if err := format.Check(name, []byte(text)); err != nil || text == "" {
		return nil, err
	}
	if err := json.Unmarshal([]byte(text), &nodes); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return nodes[max(0, len(nodes)-maxNodes):], nil
}

// Append returns the record with one more retirement, unless the record has that UID.
func Append(text string, n Node) (string, error) {
	nodes, err := Parse(text)
	if err != nil || slices.ContainsFunc(nodes, func(old Node) bool { return old.UID == n.UID }) {
		return text, err
	}
	data, err := format.Marshal(append(nodes, n))
	return string(data), err
}
