// Package backup is the part of volume backups that sites share with the hub and the CLI: destinations, object names,
// keys and tickets. DESIGN.md specifies the whole format, which pkg/backup/sitebackup/repository implements.
package backup

import (
	"errors"
	"fmt"

	"github.com/atollhq/atoll/internal/remedy"
)

// Errors that callers decide on.
var (
	// ErrDamaged means that an object is missing, truncated, modified, renamed or encrypted with another key.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNoBackup means that the repository holds nothing that matches the request.
	ErrNoBackup = errors.New("there is no such backup")
	// ErrRefused marks a destination's answer that a retry would not change, such as a full quota.
	ErrRefused = errors.New("refused")
)

// Damaged returns ErrDamaged for the named object, with a remedy.
func Damaged(name, format string, args ...any) error {
	return remedy.Wrap(fmt.Errorf("%w: %s %s", ErrDamaged, name, fmt.Sprintf(format, args...)),
		"use an older backup, and check the storage at the destination")
}
