package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// recordKinds are the rows from which a release is reproduced.
var recordKinds = []sites.Kind{kindBundles, kindCohorts, pins.KindImages}

// Load reads the stored index, and adds the releases that an older hub or a crash has left out. It reads all Release
// objects only if their number then differs from the index's, as after a user has deleted one.
func (c *Catalog) Load(ctx context.Context) error {
	c.setSiteInputs(nil) // another replica may have led
	entries, err := c.Index().entries(ctx)
	if err != nil {
		return err
	}
	last := ""
	for name := range entries {
		last = max(last, name)
	}
	if _, err := c.scan(ctx, last, entries); err != nil {
		return err
	}
	count, err := c.countObjects(ctx)
	if err == nil && count != int64(len(entries)) {
		err = c.repair(ctx, entries)
	}
	if err != nil {
		return err
	}
	ordered := slices.AppendSeq(make([]Entry, 0, len(entries)), maps.Values(entries))
	slices.SortFunc(ordered, byNumber)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setEntries(ordered)
	return nil
}

func byNumber(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Name, b.Name))
}

func (c *Catalog) countObjects(ctx context.Context) (int64, error) {
	page, err := c.cfg.Objects.Resource(objects.Releases).List(ctx, metav1.ListOptions{Limit: 1})
	if err != nil {
		return 0, fmt.Errorf("count the releases: %w", err)
	}
	count := int64(len(page.Items))
	if rest := page.GetRemainingItemCount(); rest != nil {
		count += *rest
	}
	return count, nil
}

// scan indexes the Release objects after a name, in the database and in entries, and returns their names.
func (c *Catalog) scan(ctx context.Context, after string, entries map[string]Entry) (found map[string]bool, err error) {
	found, previous := map[string]bool{}, after
	return found, EachPage(ctx, c.cfg.Objects, after, func(page []api.Release) error {
		for i := range page {
			e := entryOf(&page[i])
			if was, known := entries[e.Name]; known && was != e {
				if err := c.Index().remove(ctx, e.Name); err != nil {
					return err
				}
			}
			found[e.Name], entries[e.Name] = true, e
		}
		err := c.Index().add(ctx, previous, page...)
		previous = page[len(page)-1].Name
		return err
	})
}

// repair makes the index agree with all Release objects.
func (c *Catalog) repair(ctx context.Context, entries map[string]Entry) error {
	c.cfg.Log.Info("indexing all releases again", "indexed", len(entries))
	found, err := c.scan(ctx, "", entries)
	if err != nil {
		return err
	}
	newest := int64(0)
	for name := range found {
		newest = max(newest, entries[name].Number)
	}
	for name, e := range entries {
		if found[name] {
			continue
		}
		var records []sites.Kind
		if e.Number < newest { // otherwise the objects may be from an older backup, and a newer one would need the records
			records = recordKinds
		}
		if err := c.Index().remove(ctx, name, records...); err != nil {
			return err
		}
		delete(entries, name)
	}
	return nil
}

// Add indexes a new release. After an error the release is in the catalog all the same, and the next Load stores it.
func (c *Catalog) Add(ctx context.Context, rel *api.Release) error {
	e := entryOf(rel)
	c.mu.Lock()
	if n := len(c.entries); n == 0 || byNumber(c.entries[n-1], e) < 0 {
		c.entries, c.position[e.Name] = append(c.entries, e), n
	} else {
		c.setEntries(slices.SortedFunc(slices.Values(append(c.without(e.Name), e)), byNumber))
	}
	c.mu.Unlock()
	return c.Index().add(ctx, c.Before(e.Number), *rel)
}

// Delete removes releases and their rows. The object goes first, because a release without its rows would be rendered
// differently; the next Load removes the rows that a crash leaves.
func (c *Catalog) Delete(ctx context.Context, releases []string) (deleted int, err error) {
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.setEntries(c.without(releases[:deleted]...))
	}()
	for _, name := range releases {
		err := c.cfg.Objects.Resource(objects.Releases).Delete(ctx, name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return deleted, fmt.Errorf("delete release %s: %w", name, err)
		}
		deleted++
		if err := c.Index().remove(ctx, name, recordKinds...); err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

// without and setEntries need c.mu.
func (c *Catalog) without(names ...string) []Entry {
	return slices.DeleteFunc(c.entries, func(e Entry) bool { return slices.Contains(names, e.Name) })
}

func (c *Catalog) setEntries(ordered []Entry) {
	c.entries, c.position = ordered, make(map[string]int, len(ordered))
	for i, e := range ordered {
		c.position[e.Name] = i
	}
}
