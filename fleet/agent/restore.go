package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// repositoryName is per site, so that a new attempt replaces the key of the one before.
func repositoryName(site string) string { return strings.TrimSuffix("recovery-"+site, "-") }

// closeRepository forgets the key of a restore that is done or cancelled.
func (r *recovery) closeRepository(ctx context.Context, site string) error {
	if r.cfg.Backups == nil {
		return nil
	}
	return r.cfg.Backups.Close(ctx, repositoryName(site))
}

// restore brings back a site's objects and volumes while no pod of its apps can run.
func (r *recovery) restore(ctx context.Context, site string, order wire.Order) error {
	c, scope := r.worker.Cluster().Client, r.orders.current().scope(site)
	r.orders.say(site, order, wire.OrderProgress{Text: "opening the backup"})
	contents, err := r.open(ctx, site, order)
	if err != nil {
		return err
	}
	archive, err := transfer.DecodeArchive(contents.Attachment)
	if err != nil {
		return err
	}
	var from *guest.Map
	if order.From != order.Site {
		from = &guest.Map{Site: order.Site, Hosts: order.FromHosts}
	}
	plan := transfer.NewPlan(archive, contents.Volumes, from, scope.Guest)
	if err := checkNamed(plan.Lost, order); err != nil {
		return err
	}
	result := &wire.Restored{Objects: len(plan.Late), ObjectsTaken: contents.Attached}
	if site != own {
		if result.Notes, err = r.prepareGuest(ctx, order, plan); err != nil {
			return err
		}
	}
	result.Notes = append(result.Notes, r.put(ctx, scope, plan.Early)...)
	for _, namespace := range plan.Namespaces {
		if err := transfer.EnsureNamespace(ctx, c, namespace); err != nil {
			return err
		}
	}
	if err := r.stop(ctx, site); err != nil {
		return err
	}
	if err := r.restoreClaims(ctx, site, order, plan.Claims, result); err != nil {
		return err
	}
	for _, claim := range plan.Unsaved {
		result.Notes = append(result.Notes, fmt.Sprintf("claim %s has no backup, so its data is not restored", claim))
	}
	saved := archive.Releases[own]
	if from != nil {
		saved = archive.Releases[order.Site]
	}
	claims, err := plan.Restored(ctx, c)
	if err != nil {
		return err
	}
	notes, err := r.restoreReleases(ctx, site, order, saved, claims)
	if err != nil {
		return err
	}
	if archive.Releases == nil && len(contents.Attachment) > 0 && site == own && from == nil {
		notes = append(notes, "an older atoll made this backup, without the key of the ingress CA: clients that use HTTPS need the new CA")
	}
	result.Notes, result.Bundles = append(notes, result.Notes...), fallbackBundles(saved, order)
	refused := r.put(ctx, scope, plan.Late)
	if result.Objects, result.Notes = result.Objects-len(refused), append(result.Notes, refused...); ctx.Err() != nil {
		return ctx.Err()
	}
	if more := len(result.Notes) - wire.MaxNotes; more > 0 {
		r.cfg.Log.Warn("restore", "site", order.Site, "notes", result.Notes)
		result.Notes = append(result.Notes[:wire.MaxNotes-1], fmt.Sprintf("and %d more, which the log of %s has", more+1, r.cfg.Node))
	}
	return r.finish(ctx, site, order, result)
}

// unsavedError lists the claims that a backup lacks, and that the order does not allow to start empty.
type unsavedError []string

func (e unsavedError) Error() string {
	return fmt.Sprintf("the backup lacks %s %s", prose.Pick(len(e), "claim", "claims"), prose.Some(e, 3))
}

func checkNamed(lost []string, order wire.Order) error {
	unnamed := slices.DeleteFunc(slices.Clone(lost), func(claim string) bool { return slices.Contains(order.EmptyClaims, claim) })
	if !order.NamesEmpty || len(unnamed) == 0 {
		return nil
	}
	return remedy.Wrap(unsavedError(unnamed), "repeat the command with --empty-claim for each claim whose data may be lost")
}

// open returns the contents of the backup that an order names; nothing if it names none.
func (r *recovery) open(ctx context.Context, site string, order wire.Order) (none volumeapi.BackupContents, err error) {
	if len(order.Ticket) == 0 {
		return none, nil
	}
	if r.cfg.Backups == nil {
		return none, errors.New("this site has no replicated volumes, so it cannot restore any")
	}
	id, _ := r.cfg.Identity.Identity()
	key, err := age.ParseX25519Identity(id.Seal)
	if err != nil {
		return none, errors.New("the site's key for secrets is damaged")
	}
	plain, err := age.Decrypt(bytes.NewReader(order.Ticket), key)
	if err != nil {
		return none, fmt.Errorf("decrypt the key of the backup: %w", err)
	}
	ticket, err := io.ReadAll(io.LimitReader(plain, wire.MaxTicket))
	if err != nil {
		return none, fmt.Errorf("decrypt the key of the backup: %w", err)
	}
	contents, err := r.cfg.Backups.Open(ctx, repositoryName(site), ticket, order.Before)
	if err == nil && len(contents.Volumes) == 0 && contents.Attachment == nil {
		err = errors.New("it holds no backup from that time or before; choose a later --before")
	}
	if err != nil {
		return none, fmt.Errorf("open the backups of %s: %w", order.From, err)
	}
	return contents, nil
}

// put creates objects, and returns why some were refused. Those are tried again, because they may need one that follows.
func (r *recovery) put(ctx context.Context, scope transfer.Scope, objects []*unstructured.Unstructured) (reasons []string) {
	for _, o := range objects {
		cluster.PlainNumbers(o.Object)
	}
	for attempt := 1; ; attempt++ {
		objects, reasons = transfer.Put(ctx, r.worker.Cluster().Client, scope, objects)
		if len(objects) == 0 || attempt == 4 || !retry.Sleep(ctx, r.cfg.Pace.Health) {
			return reasons
		}
	}
}

// restoreClaims returns when every claim is filled from its backup.
func (r *recovery) restoreClaims(ctx context.Context, site string, order wire.Order, claims []transfer.Claim, result *wire.Restored) error {
	for {
		var filled []wire.RestoredVolume
		var notes []string
		problem := ""
		for _, claim := range claims {
			state, err := transfer.RestoreClaim(ctx, r.worker.Cluster().Client, claim, order.ID, r.cfg.Node)
			if err != nil {
				return err
			}
			name := claim.Namespace + "/" + claim.Name
			if state.Filled {
				filled = append(filled, wire.RestoredVolume{Claim: name, Taken: state.Taken})
			} else if problem == "" {
				problem = r.claimProblem(ctx, claim)
			}
			if state.Aside != "" {
				notes = append(notes, fmt.Sprintf("the volume that claim %s had before is kept as claim %s", name, state.Aside))
			}
		}
		if len(filled) == len(claims) {
			result.Volumes, result.Notes = filled, append(result.Notes, notes...)
			return nil
		}
		text := fmt.Sprintf("%d of %d volumes restored", len(filled), len(claims))
		r.orders.say(site, order, wire.OrderProgress{Text: message.Join(text, r.filling(ctx), problem)})
		if !retry.Sleep(ctx, r.cfg.Pace.Health/2) {
			return ctx.Err()
		}
	}
}

func (r *recovery) claimProblem(ctx context.Context, claim transfer.Claim) string {
	live, _ := r.worker.Cluster().Get(ctx, cluster.Ref{Version: "v1", Kind: "PersistentVolumeClaim"}.GVK(), claim.Namespace, claim.Name)
	if live == nil || time.Since(live.GetCreationTimestamp().Time) < r.cfg.Pace.Steady {
		return ""
	}
	return r.worker.Cluster().LastEvent(ctx, live, "ProvisioningFailed")
}

// filling says how far the volumes are that are being filled.
func (r *recovery) filling(ctx context.Context) string {
	if r.cfg.Volumes == nil {
		return ""
	}
	volumes, _ := r.cfg.Volumes.List(ctx) // progress is optional
	var written int64
	for _, v := range volumes {
		if v.State == volumeapi.Filling {
			written += v.UsedBytes
		}
	}
	if written < 1<<20 {
		return ""
	}
	return fmt.Sprintf("%d MiB written to the others", written>>20)
}
