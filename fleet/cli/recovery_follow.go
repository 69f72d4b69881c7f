package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	maxKeyFileBytes = 64 << 10
	followEvery     = time.Second
	// hubPatience lets the command outlast a restart of the hub.
	hubPatience = 2 * time.Minute
)

// follower shows the progress of a recovery, and hands over the key of its backup when the target is there.
type follower struct {
	hub      *hubclient.Client
	keyFile  string
	log      io.Writer
	terminal io.Reader // nil in a script, and once the user has confirmed

	warned     []string
	identities []age.Identity // read once, because the file may be a pipe
}

// ticket opens a recovery's ticket with the owner's key. It returns nil for a recovery without a backup.
func (f *follower) ticket(r hubapi.Recovery) (*backup.Ticket, error) {
	if len(r.Ticket) == 0 {
		return nil, nil
	}
	if err := f.readKey(r.From); err != nil {
		return nil, err
	}
	ticket, err := backup.OpenTicket(r.Ticket, f.identities)
	if err != nil {
		return nil, fmt.Errorf("open the backups of %s: %w", r.From, err)
	}
	if ticket.Site != r.From {
		return nil, fmt.Errorf("the hub offers the backups of %q in place of those of %s", wire.OneLine(ticket.Site), r.From)
	}
	return &ticket, nil
}

func (f *follower) readKey(site string) (err error) {
	if f.identities == nil {
		f.identities, err = ownerIdentities(f.keyFile, site)
	}
	return err
}

func ownerIdentities(path, site string) ([]age.Identity, error) {
	if path == "" {
		return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("the backups of %s are encrypted", site), "add --key FILE, with the secret key of one of spec.backups.recipients"))
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the owner's key: %w", err)
	}
	defer func() { _ = file.Close() }()
	identities, err := age.ParseIdentities(io.LimitReader(file, maxKeyFileBytes))
	if err != nil { // the error may quote the key
		return nil, remedy.Wrap(fmt.Errorf("%s is not a file of secret age keys", path), "name a file with a line AGE-SECRET-KEY-1..., as age-keygen writes it")
	}
	return identities, nil
}

func (f *follower) giveKey(ctx context.Context, r hubapi.Recovery) (hubapi.Recovery, error) {
	ticket, err := f.ticket(r)
	if err != nil || ticket == nil {
		return r, err
	}
	recipient, err := age.ParseX25519Recipient(r.Recipient)
	if err != nil {
		return r, fmt.Errorf("read the public key of %s: %w", r.To, err)
	}
	sealed, err := ticket.Seal([]age.Recipient{recipient})
	if err != nil {
		return r, err
	}
	return f.hub.GiveRecoveryKey(ctx, r.Site, hubapi.RecoveryKey{ID: r.ID, Recipient: r.Recipient, Ticket: sealed})
}

// follow returns when the recovery is done.
func (f *follower) follow(ctx context.Context, r hubapi.Recovery, timeout time.Duration) (hubapi.Recovery, error) {
	began, answered, shown := time.Now(), time.Now(), ""
	for r.Phase != hubapi.Done {
		f.warn(r)
		if len(r.Unsaved) > 0 {
			return r, unsavedClaims(r)
		}
		if r.Phase == hubapi.WaitingForKey && r.Recipient != "" {
			if err := f.confirmPlainDisks(r); err != nil {
				return r, err
			}
			next, err := f.giveKey(ctx, r)
			if err != nil {
				return r, err
			}
			r = next
		}
		if line := recoveryLine(r); line != shown {
			shown = line
			fmt.Fprintf(f.log, "%s  %s\n", time.Now().Format(time.TimeOnly), line)
		}
		retry.Sleep(ctx, followEvery)
		if ctx.Err() != nil || (timeout > 0 && time.Since(began) > timeout) {
			return r, remedy.Wrap(fmt.Errorf("the %s of %s is not done yet: %s", r.Kind, r.Site, shown), "it goes on; run the same command again to follow it")
		}
		next, err := f.hub.Recovery(ctx, r.Site)
		switch {
		case err != nil && time.Since(answered) > hubPatience:
			return r, err
		case err != nil:
		case next.ID != r.ID || next.Phase == hubapi.Cancelled:
			return r, errors.New("somebody has cancelled or replaced the " + string(r.Kind))
		default:
			r, answered = next, time.Now()
		}
	}
	return r, nil
}

// unsavedClaims is the refusal of a target that has opened the backup. The hub remembers the recovery's other options.
func unsavedClaims(r hubapi.Recovery) error {
	again := hubapi.NewRecovery{Kind: r.Kind, EmptyClaims: slices.Concat(r.EmptyClaims, r.Unsaved)}
	if r.Kind == hubapi.Failover {
		again.To = r.To
	}
	err := fmt.Errorf("the backup of %s lacks %s %s, so the %s waits", r.From, prose.Pick(len(r.Unsaved), "claim", "claims"), prose.Some(r.Unsaved, 5), r.Kind)
	return remedy.Wrap(err, "to go ahead without that data: %s", again.Command(r.Site))
}

func recoveryLine(r hubapi.Recovery) string {
	line := map[hubapi.RecoveryPhase]string{
		hubapi.WaitingForNodes: "waiting for the blank nodes of " + r.To + " to enrol",
		hubapi.WaitingForKey:   "waiting for " + r.To,
		hubapi.Stopping:        "leaving " + r.From,
		hubapi.Restoring:       "restoring on " + r.To,
		hubapi.Starting:        "starting the apps on " + r.To,
	}[r.Phase]
	switch {
	case r.Failing:
		return line + ": failing, and tried again: " + r.Text
	case r.Text != "":
		return line + ": " + r.Text
	}
	return line
}

func printRecovery(w io.Writer, r hubapi.Recovery) error {
	if r.To == r.Site {
		fmt.Fprintf(w, "%s runs its apps again (%s %s).\n", r.Site, r.Kind, r.ID)
	} else {
		fmt.Fprintf(w, "The apps of %s run on %s, in the namespaces that end with %s (failover %s).\n", r.Site, r.To, guest.Suffix(r.Site), r.ID)
	}
	for _, old := range slices.Sorted(maps.Keys(r.Hosts)) {
		if old == "" {
			fmt.Fprintf(w, "Ingress rules without a host name answer to %s at the addresses of %s.\n", r.Hosts[old], r.To)
		} else {
			fmt.Fprintf(w, "The host name %s is %s there.\n", old, r.Hosts[old])
		}
	}
	if r.Failing {
		fmt.Fprintf(w, "They are not healthy now: %s\n", r.Text)
	}
	printOutcome(w, r)
	if r.Restored == nil {
		return nil
	}
	if err := printRestored(w, r.Restored); err != nil {
		return err
	}
	switch {
	case r.Complete:
		fmt.Fprintf(w, "%s stopped the apps before that backup, so these volumes lack nothing.\n", r.From)
	case len(r.Restored.Volumes) > 0:
		fmt.Fprintf(w, "What %s wrote after that backup is not included.\n", r.From)
	}
	for _, note := range r.Restored.Notes {
		fmt.Fprintf(w, "Note: %s\n", note)
	}
	return nil
}

// printOutcome says whether the site trades, and how it differs from the one that was lost.
func printOutcome(w io.Writer, r hubapi.Recovery) {
	switch t := r.Trade; {
	case r.To != r.Site:
	case t == nil:
		fmt.Fprintln(w, "No sale was tried: the site's atoll is too old for trade checks.")
	case t.Checks == 0:
		fmt.Fprintln(w, "No sale was tried: the site declares no trade checks (spec.trade of its SiteSettings).")
	default:
		fmt.Fprintf(w, "The site can trade: %s passed.\n", prose.Count(t.Checks, "trade check"))
	}
	if t := r.Trade; t != nil && t.State == wire.AtRisk {
		fmt.Fprintf(w, "At risk: %s\n", strings.TrimSuffix(t.Text+"; "+t.Remedy, "; "))
	}
	if r.Behind != "" {
		fmt.Fprintf(w, "Behind the assigned release, at the last healthy one: %s\n", r.Behind)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintf(w, "Warning: %s.\n", warning)
	}
}

func printRestored(w io.Writer, restored *wire.Restored) error {
	if len(restored.Volumes) == 0 && restored.ObjectsTaken.IsZero() {
		_, err := fmt.Fprintln(w, "No backup was restored.")
		return err
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(what string, taken time.Time) {
		printable.Rowf(tw, "%s\t%s\t%s\n", what, taken.UTC().Format(time.RFC3339), ago(taken))
	}
	fmt.Fprintln(tw, "RESTORED\tBACKUP OF\tAGE")
	for _, v := range restored.Volumes {
		row("volume "+v.Claim, v.Taken)
	}
	if !restored.ObjectsTaken.IsZero() {
		row(prose.Count(restored.Objects, "object")+" from outside Git", restored.ObjectsTaken)
	}
	return tw.Flush()
}
