package formation

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

// A site token ends up in notes, tickets and shell histories, so one that closes (sitetoken.Token.Closes) admits servers
// only while the site is being set up. Afterwards a server needs a renewal, which only the site's servers can make.
//
// Each server counts the time that it runs, and reads no clock for it: a site is often formed with a wrong one.

const (
	// openFor is how long the door stays open after the last server has joined. Once closed, it does not open again.
	openFor    = 7 * 24 * time.Hour
	countEvery = 5 * time.Minute
)

// openFile holds how much longer the door is open, such as 167h55m0s. Without it, the door is closed.
func openFile(dataDir string) string { return filepath.Join(boxDir(dataDir), "open") }

// passFile holds a renewal without an end, of a former server or of a spare that the site has told to wait.
func passFile(dataDir string) string { return filepath.Join(boxDir(dataDir), "pass") }

func (b *Box) doorLeft() time.Duration {
	text, _ := os.ReadFile(openFile(b.DataDir)) // what cannot be read is closed, and `atoll token site` still works
	left, _ := time.ParseDuration(strings.TrimSpace(string(text)))
	return left
}

func (b *Box) setDoor(left time.Duration) error {
	if b.Token.Closes() && left > 0 {
		return atomicfile.Write(openFile(b.DataDir), []byte(left.String()+"\n"), 0o600)
	}
	if err := os.Remove(openFile(b.DataDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// closeDoor counts down from the time at which this box is a member, until the door is closed or ctx ends.
func (b *Box) closeDoor(ctx context.Context) {
	if _, err := b.Await(ctx); err != nil {
		return
	}
	known := map[string]bool{}
	for left := b.doorLeft(); left > 0; {
		step := min(left, countEvery)
		if !retry.Sleep(ctx, step) {
			return
		}
		if left -= step; b.gainedMember(ctx, known) {
			left = openFor
		}
		if err := b.setDoor(left); err != nil {
			b.log.Warn("the time for which the site token admits servers was not saved", "err", err)
		} else if left <= 0 {
			b.log.Info("the site token admits no further server; `atoll token site` prints one that does")
		}
	}
}

// gainedMember adds the group's members to known, and reports whether one has joined since the first were added.
func (b *Box) gainedMember(ctx context.Context, known map[string]bool) bool {
	b.mu.Lock()
	seats := b.seats
	b.mu.Unlock()
	if seats == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	before := len(known)
	for _, p := range append(b.dir.list(), Place{Box: b.Fingerprint()}) {
		if has, err := seats.Has(ctx, p.Box); err == nil && has {
			known[p.Box] = true
		}
	}
	return before > 0 && len(known) > before
}

// admit tells whether a box may join as a server. Who asks has the site's token; it may have expired or closed.
func (b *Box) admit(r *http.Request) error {
	now := b.Clock.Read().Effective
	closed := b.Token.Closes() && b.doorLeft() <= 0
	if !closed && b.Token.CheckTime(now) == nil {
		return nil
	}
	key, err := RenewalKey(b.DataDir)
	if err != nil {
		return notReady(err)
	}
	for _, renewal := range r.Header.Values(renewalHeader) {
		if b.Token.AdmitsRenewed(now, renewal, key) == nil {
			return nil
		}
	}
	if err := b.Token.Admits(now, r.Header.Get(renewalHeader), key); err != nil {
		return err
	}
	return remedy.Wrap(fmt.Errorf("%w: it admits servers for a week after the site is set up, and a renewed one for a day; by the clock of the server it is after %s",
		sitetoken.ErrExpired, now.UTC().Truncate(time.Hour).Format(time.RFC3339)), // a node logs each new text
		"run `sudo atoll token site` on a server of the site, and give this node the token that it prints")
}

// makePass returns a renewal without an end. It is empty if the token needs none, or if this box lacks the site's keys.
func (b *Box) makePass() string {
	key, err := RenewalKey(b.DataDir)
	if err != nil || !b.Token.Closes() {
		return ""
	}
	return b.Token.Renew(time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC), key).Renewal()
}

// keepPass saves a pass, unless it is empty.
func (b *Box) keepPass(pass string) error {
	if pass == "" {
		return nil
	}
	_, err := atomicfile.WriteIfChanged(passFile(b.DataDir), []byte(pass+"\n"), 0o600)
	return err
}

// showRenewals adds to a request what this box has: the renewal of its token, and its pass.
func (b *Box) showRenewals(header http.Header) {
	if renewal := b.Token.Renewal(); renewal != "" {
		header.Add(renewalHeader, renewal)
	}
	if b.DataDir == "" { // an agent's Finder
		return
	}
	if pass, err := os.ReadFile(passFile(b.DataDir)); err == nil && passForm.Match(pass) {
		header.Add(renewalHeader, strings.TrimSpace(string(pass)))
	}
}

// passForm keeps a damaged file from making every request invalid.
var passForm = regexp.MustCompile(`^[a-z0-9.]{1,64}\n$`)
