package hubapi

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// RecoveryKind is the command that began a recovery.
type RecoveryKind string

// The kinds of recovery.
const (
	Restore  RecoveryKind = "restore"
	Failover RecoveryKind = "failover"
	Failback RecoveryKind = "failback"
)

// RecoveryPhase is how far a recovery is.
type RecoveryPhase string

// The phases, in order. A recovery passes over those that it does not need.
const (
	WaitingForNodes RecoveryPhase = "WaitingForNodes" // blank nodes have yet to enrol
	WaitingForKey   RecoveryPhase = "WaitingForKey"   // the command has yet to hand the backup's key to the target
	Stopping        RecoveryPhase = "Stopping"        // the source stops the apps and makes a last backup
	Restoring       RecoveryPhase = "Restoring"
	Starting        RecoveryPhase = "Starting" // the data is back, and the apps are not healthy or do not trade yet
	Done            RecoveryPhase = "Done"
	Cancelled       RecoveryPhase = "Cancelled"
)

// NewRecovery is the body of POST /v1/sites/{site}/recovery.
type NewRecovery struct {
	Kind RecoveryKind `json:"kind"`
	To   string       `json:"to,omitempty"` // the host of a failover
	// DryRun checks the request and returns the recovery, with its Ticket, without beginning it.
	DryRun bool `json:"dryRun,omitempty"`
	// NewNodes says that the site has blank nodes, as it always has for a restore. Token, if set, becomes their
	// enrolment token.
	NewNodes bool   `json:"newNodes,omitempty"`
	Token    string `json:"token,omitempty"`

	Before time.Time         `json:"before,omitzero"`
	Hosts  map[string]string `json:"hosts,omitempty"` // see wire.Order
	Skip   []string          `json:"skip,omitempty"`
	// EmptyClaims may come back without their data if the backup lacks them. Each is NAMESPACE/NAME, as at the site itself.
	EmptyClaims []string `json:"emptyClaims,omitempty"`
	// Empty accepts that there is no intact backup. LastBackup accepts the loss of what a host has written since its last one.
	Empty      bool `json:"empty,omitempty"`
	LastBackup bool `json:"lastBackup,omitempty"`
	// Repository is the one at the hub that the recovery's ticket opens, which the caller has learned from a dry run.
	Repository string `json:"repository,omitempty"`
}

// Command returns the command line that makes the request.
func (q NewRecovery) Command(site string) string {
	words := []string{"atoll fleet site", string(q.Kind), site}
	flag := func(set bool, flag ...string) {
		if set {
			words = append(words, flag...)
		}
	}
	flag(q.To != "", "--to", q.To)
	flag(true, "--key", "FILE")
	flag(q.NewNodes && q.Kind == Failback, "--new-nodes")
	flag(q.LastBackup, "--last-backup")
	flag(!q.Before.IsZero(), "--before", q.Before.UTC().Format(time.RFC3339))
	for _, old := range slices.Sorted(maps.Keys(q.Hosts)) {
		flag(true, "--host", "'"+strings.TrimPrefix(old+"="+q.Hosts[old], "=")+"'")
	}
	for _, app := range q.Skip {
		flag(true, "--skip", app)
	}
	flag(q.Empty, "--empty")
	for _, claim := range q.EmptyClaims {
		flag(true, "--empty-claim", claim)
	}
	return strings.Join(words, " ")
}

// Recovery moves the apps and data of one site, from the place where they ran to the place where they are to run.
type Recovery struct {
	ID      string        `json:"id"`
	Site    string        `json:"site"`
	Kind    RecoveryKind  `json:"kind"`
	From    string        `json:"from"`
	To      string        `json:"to"`
	Phase   RecoveryPhase `json:"phase"`
	By      string        `json:"by"`
	Started time.Time     `json:"started"`
	// Text says what the recovery is doing or waiting for. Failing is set while the site retries after an error.
	Text    string `json:"text,omitempty"`
	Failing bool   `json:"failing,omitempty"`

	Before time.Time         `json:"before,omitzero"`
	Hosts  map[string]string `json:"hosts,omitempty"`
	Skip   []string          `json:"skip,omitempty"`
	// EmptyClaims are those of the request. Unsaved are further claims that the target has found the backup to lack: it
	// restores nothing until the request is repeated with those among its EmptyClaims.
	EmptyClaims []string `json:"emptyClaims,omitempty"`
	Unsaved     []string `json:"unsaved,omitempty"`
	// Complete is set if the source has stopped and made a last backup, so that nothing was lost.
	Complete bool           `json:"complete,omitempty"`
	Restored *wire.Restored `json:"restored,omitempty"`

	// OldSettings are those of the nodes that blank ones replace. Warnings say how the new nodes differ.
	OldSettings *api.SiteNodeSettings `json:"oldSettings,omitempty"`
	Warnings    []string              `json:"warnings,omitempty"`
	// OldCapability is the level of the site that reported OldSettings.
	OldCapability int `json:"oldCapability,omitempty"`
	// Encrypted is set if the site's data was on encrypted disks. PlainServers are the target's servers without those.
	Encrypted    bool     `json:"encrypted,omitempty"`
	PlainServers []string `json:"plainServers,omitempty"`
	// Behind names the apps that run another release than the assigned one, with the reason.
	Behind string `json:"behind,omitempty"`
	// Trade is the verdict with which the recovery ended. A guest has none, and neither has an older site.
	Trade *api.SiteTrade `json:"trade,omitempty"`

	// Ticket opens the source's backups and is encrypted to the owner's key. Recipient is the target's public key, while
	// the phase is WaitingForKey.
	Ticket    []byte `json:"ticket,omitempty"`
	Recipient string `json:"recipient,omitempty"`
}

// RecoveryKey is the body of PUT /v1/sites/{site}/recovery/key.
type RecoveryKey struct {
	ID        string `json:"id"`
	Recipient string `json:"recipient"`
	Ticket    []byte `json:"ticket"` // encrypted to Recipient
}
