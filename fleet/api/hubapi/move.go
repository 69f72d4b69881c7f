package hubapi

import (
	"encoding/json"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/contract/backup"
)

// MoveState is all that a hub has to say about moving one site, whether or not the hub has the site.
type MoveState struct {
	Hub   string `json:"hub"`   // the URL that sites use
	Roots []byte `json:"roots"` // its CAs, in PEM
	// Site is nil unless a site with this name has a key here.
	Site *MovingSite `json:"site,omitempty"`
	// Obstacle is why the site cannot leave now.
	Obstacle  *wire.Problem `json:"obstacle,omitempty"`
	NextEpoch int64         `json:"nextEpoch"`
	Departure *Departure    `json:"departure,omitempty"`
	Arrival   *Arrival      `json:"arrival,omitempty"`
	// Backups is equal at two hubs that store the same objects for the site.
	Backups      wire.Digest      `json:"backups"`
	Repositories []backup.Summary `json:"repositories,omitempty"`
}

// MovingSite is what travels with a site, besides its backups. It holds no secret in the clear.
type MovingSite struct {
	Object    api.Site        `json:"object"`
	PinCommit string          `json:"pinCommit,omitempty"` // each hub numbers its releases by itself
	Identity  enrol.Site      `json:"identity"`
	Tickets   json.RawMessage `json:"tickets,omitempty"` // the keys of the backups, encrypted to their owner
	Apps      []sitemove.App  `json:"apps,omitempty"`
}

// NewArrival asks a hub to expect a site.
type NewArrival struct {
	From   string     `json:"from"`
	Epoch  int64      `json:"epoch"`
	Site   MovingSite `json:"site"`
	Allow  []string   `json:"allow,omitempty"` // apps that may change or be removed
	DryRun bool       `json:"dryRun,omitempty"`
}

// Arrival is a move as the new hub sees it.
type Arrival struct {
	From  string   `json:"from"`
	Epoch int64    `json:"epoch"`
	Key   string   `json:"key"` // with which the site comes
	Allow []string `json:"allow,omitempty"`
	// Arrived is set once the site has connected.
	Arrived bool `json:"arrived,omitempty"`
}

// NewDeparture orders a site to move.
type NewDeparture struct {
	sitemove.Order
	// Backups is the new hub's MoveState.Backups. The old hub gives the site up only while its own is equal.
	Backups wire.Digest `json:"backups"`
}

// Departure is a move as the old hub sees it.
type Departure struct {
	NewDeparture
	Key     string    `json:"key"`
	By      string    `json:"by"`
	Ordered time.Time `json:"ordered"`
	Taken   bool      `json:"taken,omitempty"`
	Problem string    `json:"problem,omitempty"` // why the site's last attempt failed
}
