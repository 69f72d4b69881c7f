package settings

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/robfig/cron/v3"
)

// BackupsAnnotation with the value BackupsDeclined on the SiteSettings says that a site is meant to make no backups. It is
// no field of Spec, so that a fleet can push it to sites of any version.
const (
	BackupsAnnotation = "fleet.atoll.dev/backups"
	BackupsDeclined   = "declined"
)

// Backups turns on scheduled backups of replicated volumes.
type Backups struct {
	Recipients     []string `json:"recipients"`
	Destination    string   `json:"destination,omitempty"` // hub, s3 or directory; empty is hub
	Schedule       string   `json:"schedule,omitempty"`
	Keep           *Keep    `json:"keep,omitempty"`
	BytesPerSecond int64    `json:"bytesPerSecond,omitempty"`
	VerifyEvery    string   `json:"verifyEvery,omitempty"` // a duration, or never
}

const (
	defaultVerifyEvery = 30 * 24 * time.Hour
	verifyNever        = "never"
)

// VerifyInterval returns the time between verifications, or 0 if there are none.
func (b Backups) VerifyInterval() time.Duration {
	if b.VerifyEvery == verifyNever {
		return 0
	}
	if every, err := time.ParseDuration(b.VerifyEvery); err == nil && every >= time.Minute {
		return every
	}
	return defaultVerifyEvery
}

// Keep says which backups stay.
type Keep struct {
	Last   int `json:"last"`
	Daily  int `json:"daily,omitempty"`
	Weekly int `json:"weekly,omitempty"`
}

// Retention returns Keep, or its default.
func (b Backups) Retention() Keep { return *cmp.Or(b.Keep, &Keep{Last: 24, Daily: 7, Weekly: 4}) }

// ParseSchedule returns the schedule, or its default.
func (b Backups) ParseSchedule() (cron.Schedule, error) {
	text := cmp.Or(strings.TrimSpace(b.Schedule), "@every 1h")
	if strings.Contains(text, "TZ=") && !strings.Contains(text, " ") { // the parser would panic
		return nil, errors.New("a time zone is not a schedule")
	}
	schedule, err := cron.ParseStandard(text)
	if err != nil {
		return nil, err
	}
	if every, ok := schedule.(cron.ConstantDelaySchedule); ok && every.Delay < time.Minute {
		return nil, errors.New("the interval is shorter than a minute")
	}
	if schedule.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return nil, errors.New("that date does not exist")
	}
	return schedule, nil
}

// ParseRecipients returns the owner's keys. Its errors quote no input, which may be a secret key.
func (b Backups) ParseRecipients() ([]age.Recipient, error) {
	if len(b.Recipients) == 0 {
		return nil, errors.New("there is no public key")
	}
	var all []age.Recipient
	for i, text := range b.Recipients {
		if strings.Contains(text, "AGE-SECRET-KEY-") {
			return nil, fmt.Errorf("entry %d is a secret key, which must stay with the owner", i+1)
		}
		r, err := age.ParseX25519Recipient(strings.TrimSpace(text))
		if err != nil {
			return nil, fmt.Errorf("entry %d is not an age public key of the type X25519", i+1)
		}
		all = append(all, r)
	}
	return all, nil
}

func (b Backups) validate(ps *problems) {
	if every, err := time.ParseDuration(b.VerifyEvery); b.VerifyEvery != "" && b.VerifyEvery != verifyNever && (err != nil || every < time.Minute) {
		ps.add(fmt.Sprintf("%q is not a duration of at least a minute", b.VerifyEvery), `write hours, such as "168h" for a week, or "never"`,
			"backups", "verifyEvery")
	}
	if _, err := b.ParseRecipients(); err != nil {
		ps.add(err.Error(), "give the public key that age-keygen prints: age1...", "backups", "recipients")
	}
	if _, err := b.ParseSchedule(); err != nil {
		ps.add(fmt.Sprintf("%q is not a schedule: %v", b.Schedule, err), `write five fields as in cron, with 0 for Sunday, such as "0 3 * * *", or "@every 6h"`,
			"backups", "schedule")
	}
}
