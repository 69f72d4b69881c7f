package hubapi

import "time"

// BackupState is the result of a check of a site's newest backup.
type BackupState string

// The results of a check.
const (
	BackupComplete   BackupState = "complete"   // every object is in the store and has its size, and no claim is left out
	BackupIncomplete BackupState = "incomplete" // the backup is intact, and lacks a claim that is not expendable
	BackupDamaged    BackupState = "damaged"    // an object is missing or has another size
	BackupMissing    BackupState = "missing"    // the site reports a newer backup than the hub has
	BackupUnchecked  BackupState = "unchecked"  // the backup has no inventory that this hub can read
	BackupNone       BackupState = "none"       // the hub has no backup, and knows of none that it should have
)

// DamagedBackupProblem begins the SiteStorage.Problem of a site whose newest backup is damaged.
const DamagedBackupProblem = "backups: the newest backup at the hub is damaged"

// BackupCheck is the response of POST /v1/site-backups/SITE/check.
type BackupCheck struct {
	Site  string      `json:"site"`
	State BackupState `json:"state"`
	// Detail gives the reason for any state but complete.
	Detail string `json:"detail,omitempty"`
	// Backup is REPOSITORY/NAME, and Taken its time by the site's clock.
	Backup string    `json:"backup,omitempty"`
	Taken  time.Time `json:"taken,omitzero"`
	// Objects and SizeBytes are what a restore of the backup needs.
	Objects   int   `json:"objects,omitempty"`
	SizeBytes int64 `json:"sizeBytes,omitempty"`
	// Usable is Taken or, for a damaged backup, the time of the newest complete one, if there is any.
	Usable time.Time `json:"usable,omitzero"`
}

// What a backup of the hub may leave out.
const (
	OmitsSiteBackups = "site-backups"
	OmitsImages      = "images"
	OmitsDatabase    = "database"
)

// HubBackup is the state of the hub's own scheduled backups.
type HubBackup struct {
	Scheduled       bool  `json:"scheduled"`
	IntervalSeconds int64 `json:"intervalSeconds,omitempty"`
	// Last is when the newest backup began. SizeBytes is its size without the sites' backups.
	Last      time.Time `json:"last,omitzero"`
	SizeBytes int64     `json:"sizeBytes,omitempty"`
	Kept      int       `json:"kept,omitempty"`
	// SiteBackups is the time of the newest backup for which all of the sites' backups were copied.
	SiteBackups time.Time `json:"siteBackups,omitzero"`
	Omits       []string  `json:"omits,omitempty"`
	// SameDisk is set if the destination is on the file system of the data directory.
	SameDisk bool `json:"sameDisk,omitempty"`
	// Problem is why the last attempt has failed.
	Problem string `json:"problem,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
	// Overdue is set when no backup has been completed for two intervals.
	Overdue bool `json:"overdue,omitempty"`
}
