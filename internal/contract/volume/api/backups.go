package api

import (
	"context"
	"net/http"
	"time"
)

// Backups is what the fleet agent needs of volume backups. Every method works on any server.
type Backups interface {
	// Status is polled every few seconds. It contacts no destination, and costs nothing on a site without volumes.
	Status(ctx context.Context) (BackupStatus, error)
	// BackUpNow returns when every volume, and the attachment, has a complete backup that began after the call.
	BackUpNow(ctx context.Context) error
	// Open makes another site's repository readable on all servers under a name, and lists what it holds: of each claim
	// that the site had, the newest complete backup. Nothing is ever written to that repository or expired in it. ticket
	// is the decrypted BackupStatus.Ticket. A zero notAfter is no limit. Repeating the call is harmless.
	Open(ctx context.Context, name string, ticket []byte, notAfter time.Time) (BackupContents, error)
	// Close forgets the key of an opened repository. An unknown name is no error.
	Close(ctx context.Context, name string) error
}

// Attacher returns bytes that are encrypted and stored with each round of backups. An error fails that part only.
type Attacher func(ctx context.Context) ([]byte, error)

// BackupStatus is the state of a site's own backups.
type BackupStatus struct {
	// Interval is the time between scheduled backups; 0 when there is no schedule or no destination.
	Interval time.Duration
	// Unconfigured is set if the site is enrolled at a hub, and its settings have no backups.
	Unconfigured bool
	// Last holds, by volume ID, when the newest complete off-site backup was frozen.
	Last map[string]time.Time
	// AtHub is set if those backups went to the hub.
	AtHub bool
	// Problem says why backups fail or are overdue.
	Problem *Problem
	// Ticket is an age file for the owner's keys. It holds all that another site needs to read this site's repository:
	// location, credentials and key. It is nil until a backup is complete, and its bytes change only with its content.
	Ticket []byte
}

// BackupContents is what an opened repository holds.
type BackupContents struct {
	Volumes []VolumeBackup
	// Attachment is what the Attacher returned, at the time Attached; nil if the repository has none.
	Attachment []byte
	Attached   time.Time
}

// VolumeBackup is one backup of one claim.
type VolumeBackup struct {
	Namespace, Claim string
	SizeBytes        int64
	Taken            time.Time
	// Annotations make a new claim of any name and namespace start from this backup, while the repository is open.
	Annotations map[string]string
}

// BackupHub is the hub as a destination of backups.
type BackupHub struct {
	// Transport works on the server that leads, and fails at once while the site is not connected.
	Transport http.RoundTripper
	// URL is followed by a site's name.
	URL string
	// Site returns this site's name at the hub, or "" before it has enrolled.
	Site func() string
	// BytesPerSecond returns the site's uplink budget as last heard from the hub; 0 is no limit.
	BytesPerSecond func() int64
	// Paused, if set, returns a channel that is closed if a metered uplink pauses backups, or when it next does.
	Paused func() <-chan struct{}
}
