package controller

import (
	"cmp"
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

var errStarting = errors.New("the server is starting")

// specLike describes a volume that the pods of e could use in its place, and names its first owner.
func (c *Controller) specLike(e catalog.Entry, id string, source *api.Source, leastBytes int64) (spec api.Spec, owner string) {
	return api.Spec{
		ID: id, SizeBytes: max(e.Record.Size, leastBytes), Source: source, LeastBytes: leastBytes,
		AllowOneCopy: e.Record.AllowAlone, Tied: e.TiedTo != "", Automatic: e.Automatic,
	}, cmp.Or(e.TiedTo, c.cfg.Node)
}

// CheckSwap implements sitebackup.Swaps.
func (c *Controller) CheckSwap(ctx context.Context, id string, leastBytes int64) error {
	migrator := c.migrator.Load()
	if migrator == nil {
		return errStarting
	}
	e, err := c.catalog.Read(ctx, id)
	if err != nil {
		return err
	}
	if err := migrator.CheckSwap(ctx, api.Volume{ID: id, SizeBytes: e.Record.Size}); err != nil {
		return err
	}
	spec, owner := c.specLike(e, "trial", &api.Source{Kind: "trial"}, leastBytes)
	_, err = c.admit(ctx, spec, owner)
	return err
}

// CreateLike implements sitebackup.Swaps.
func (c *Controller) CreateLike(ctx context.Context, id, like string, source *api.Source, leastBytes int64) error {
	e, err := c.catalog.Read(ctx, like)
	if errors.Is(err, api.ErrNotFound) {
		return api.Errorf(api.ErrInvalid, "the claim's volume %s was deleted", like)
	} else if err != nil {
		return err
	}
	spec, owner := c.specLike(e, id, source, leastBytes)
	_, err = c.create(ctx, spec, owner, false)
	return err
}

// Swap implements sitebackup.Swaps.
func (c *Controller) Swap(ctx context.Context, from, to string, begin func() error) error {
	migrator := c.migrator.Load()
	if migrator == nil {
		return errStarting
	}
	target, err := c.Get(ctx, to)
	if err != nil {
		return err
	}
	// The claim may have grown since. That is made up for only while the app runs, because it can fail.
	if e, found := c.catalog.Cached().Find(from); found && !e.Automatic && e.Record.Size > target.SizeBytes && !c.swapping(from) {
		if target.SizeBytes, err = c.Grow(ctx, to, e.Record.Size); err != nil {
			return err
		}
	}
	return migrator.Swap(ctx, from, target, c.cfg.RestoreTurns, begin)
}

func (c *Controller) swapping(from string) bool {
	pv, err := c.objects.Volumes.Get(from)
	return err != nil || pv.Annotations[claims.MigrationPlan] != ""
}

// EndSwap implements sitebackup.Swaps.
func (c *Controller) EndSwap(ctx context.Context) { c.cfg.RestoreTurns.End(ctx) }

// Pods implements sitebackup.Swaps.
func (c *Controller) Pods(namespace, claim string) (all, ready int) {
	pods, _ := c.objects.Pods.Pods(namespace).List(labels.Everything()) // a cache
	for _, pod := range pods {
		ended := pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
		if ended || !slices.Contains(claims.ClaimsOf(pod), claim) {
			continue
		}
		all++
		if slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
		}) {
			ready++
		}
	}
	return all, ready
}
