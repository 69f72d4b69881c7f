// Package rekey defines how the command line and the fleet agent start and follow the replacement of a site's keys.
// No value here is secret.
package rekey

import (
	"context"
	"time"
)

// Site is implemented by every server. Errors carry a remedy.
type Site interface {
	// Plan checks that a rekey can work, and changes no key or member.
	Plan(ctx context.Context, without []string) (Plan, error)
	// Start records the request, after which the site finishes by itself. Repeating the latest ID only returns the
	// status. Another ID is refused while a rekey makes progress, and replaces one that is stuck. Unlike Plan,
	// Start accepts a name in Without that the site no longer has.
	Start(ctx context.Context, r Request) (Status, error)
	// Status returns the latest rekey as this server knows it, or the zero value. It needs no quorum.
	Status(ctx context.Context) (Status, error)
}

// Member is a node of the site.
type Member struct {
	Name  string `json:"name"`
	Key   string `json:"key,omitempty"` // SHA-256 of the node key, in hex; unknown for an agent that is removed
	Agent bool   `json:"agent,omitempty"`
}

// Plan lists the nodes that get the new keys, and those that are removed. Both are sorted by name.
type Plan struct {
	Members []Member `json:"members"`
	Removed []Member `json:"removed,omitempty"`
}

// Request asks for a rekey.
type Request struct {
	ID      string   `json:"id"` // chosen by the caller: up to 64 letters, digits and dashes
	Without []string `json:"without,omitempty"`
	Reason  string   `json:"reason,omitempty"` // up to 1,000 bytes
	// Members is the list that the user confirmed. If set, Start refuses a site whose Plan.Members differ.
	Members       []Member `json:"members,omitempty"`
	KeepIngressCA bool     `json:"keepIngressCA,omitempty"`
}

// Step is what a rekey does at the moment. The values are stored.
type Step string

// The steps, in order.
const (
	RemoveNodes    Step = "remove-nodes"
	DistributeKeys Step = "distribute-keys"
	RestartServers Step = "restart-servers"
	PublishCAs     Step = "publish-cas"
	RestartPods    Step = "restart-pods"
	RestartAgents  Step = "restart-agents"
	EncryptSecrets Step = "encrypt-secrets"
	SaveSnapshot   Step = "save-snapshot"
	Done           Step = "done"
)

// Status is the progress of a rekey.
type Status struct {
	ID     string `json:"id"`
	Reason string `json:"reason,omitempty"`
	Plan
	Step     Step      `json:"step"`
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished,omitzero"`

	// Waiting says why the step is not complete. Stuck is set once that has lasted for minutes; the site keeps trying.
	Waiting string `json:"waiting,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
	Stuck   bool   `json:"stuck,omitempty"`

	// SHA-256 of the new CA certificates, in hex. IngressCA is empty if that CA was not replaced.
	ServerCA  string `json:"serverCA,omitempty"`
	IngressCA string `json:"ingressCA,omitempty"`
	// Todo lists what the rekey leaves to the operator.
	Todo []string `json:"todo,omitempty"`
}

// Active reports whether a rekey has started and not finished.
func (s Status) Active() bool { return s.ID != "" && s.Step != Done }

// Switched reports whether every member of the datastore runs with the new keys and site token. Only then is a new
// secret in the datastore safe from the holder of the old keys.
func (s Status) Switched() bool {
	return s.ID != "" && s.Step != RemoveNodes && s.Step != DistributeKeys && s.Step != RestartServers
}
