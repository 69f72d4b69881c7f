package selfbackup

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	minInterval, maxInterval = 10 * time.Second, 31 * 24 * time.Hour
	maxKeep                  = 1000
)

// Settings are the values of --hub-backup and its flags.
type Settings struct {
	Location
	Recipients []string // age public keys
	Interval   time.Duration
	Keep       int
	Skip       []string // "images", "site-backups"
}

var destinationBucket = objects.Purpose{Title: "the bucket for the hub's backups", Flag: "--hub-backup"}

// Validate returns all problems at once. It does not look at the destination: a backup disk that is missing must not
// keep the hub from starting.
func (s Settings) Validate(dataDir string) error {
	if s.Address == "" {
		return remedy.Wrap(errors.New("the hub's backups have settings, but no destination"),
			"add --hub-backup DIRECTORY or --hub-backup https://ENDPOINT/BUCKET/PREFIX")
	}
	dest, openErr := s.open(destinationBucket)
	_, recipientsErr := s.recipients()
	errs := []error{openErr, recipientsErr}
	if inside, err := filepath.Rel(dataDir, dest.dir); dest.dir != "" && err == nil && filepath.IsLocal(inside) {
		errs = append(errs, remedy.Wrap(errors.New("--hub-backup is in the data directory, and would be lost with it"), "name another disk, a share or a bucket"))
	}
	if s.Interval < minInterval || s.Interval > maxInterval {
		errs = append(errs, remedy.Wrap(fmt.Errorf("--hub-backup-interval %s is not from 10s to 744h", s.Interval), "write it like 12h"))
	}
	if s.Keep < 1 || s.Keep > maxKeep {
		errs = append(errs, remedy.Wrap(fmt.Errorf("--hub-backup-keep %d is not from 1 to %d", s.Keep, maxKeep), "give the number of backups to keep"))
	}
	for _, part := range s.Skip {
		if part != hubapi.OmitsImages && part != hubapi.OmitsSiteBackups {
			errs = append(errs, remedy.Wrap(fmt.Errorf("--hub-backup-skip %q is no part of a backup", part), "write images or site-backups"))
		}
	}
	return errors.Join(errs...)
}

func (s Settings) skips(part string) bool { return slices.Contains(s.Skip, part) }

func (s Settings) recipients() (parsed []age.Recipient, err error) {
	const how = "run `age-keygen -o key.txt` on another machine, and give --hub-backup-recipient the public key that it prints (age1...)"
	if len(s.Recipients) == 0 {
		return nil, remedy.Wrap(errors.New("a backup holds all of the hub's keys, so a scheduled one must be encrypted"), how)
	}
	for _, text := range s.Recipients {
		recipient, err := age.ParseX25519Recipient(text)
		if err != nil { // not quoted, because it may be the secret key
			return nil, remedy.Wrap(errors.New("a --hub-backup-recipient is no age public key"), how)
		}
		parsed = append(parsed, recipient)
	}
	return parsed, nil
}
