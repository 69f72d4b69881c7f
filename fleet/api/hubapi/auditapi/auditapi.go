// Package auditapi defines the events of the hub's audit trail, as the hub stores them and the dashboard shows them.
package auditapi

import "time"

// Event is one thing that a user, a site or the hub did.
type Event struct {
	ID    string            `json:"id"` // sorts by time
	Time  time.Time         `json:"time"`
	Event string            `json:"event"`
	User  string            `json:"user,omitempty"` // empty for the hub itself
	Facts map[string]string `json:"facts,omitempty"`
}

// Query selects events, newest first.
type Query struct {
	Before string // the Continue of the previous page
	// Text is a hint that spares reading events: the store may leave out those without this text in any field.
	Text  string
	Limit int
	// Keep decides on each event, and may remove facts from it.
	Keep func(*Event) bool
}

// Page is the answer to a Query.
type Page struct {
	Events   []Event `json:"events"`
	Continue string  `json:"continue,omitempty"` // set if older events may match
}
