package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/storage"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/versioned"
)

// Decoding the Release objects of several years takes many seconds, so each release has two small rows beside it. The
// objects are the truth: Catalog.Load repairs the rows from them.
const (
	kindIndex   sites.Kind = "release-index"   // an Entry
	kindOrigins sites.Kind = "release-origins" // an originsRow

	indexFormat versioned.Format = 1
	// fencedFormat has the same fields. See RefuseOlderHubs.
	fencedFormat versioned.Format = 2

	// afterAllNames sorts after the name of every release, whatever the database's collation.
	afterAllNames = "s"
	pageSize      = 100
)

// originsRow names for each bundle of a release, by originKey, the release since which all have had that bundle.
type originsRow struct {
	Since map[string]string `json:"since"`
}

func originKey(digest string) string {
	hex := strings.TrimPrefix(digest, "sha256:")
	return hex[:min(len(hex), 16)]
}

// next returns the row of the release that follows o's.
func (o originsRow) next(rel *api.Release) originsRow {
	next := originsRow{Since: map[string]string{}}
	for _, app := range rel.Spec.Apps {
		for _, v := range app.Variants {
			key := originKey(v.Digest)
			next.Since[key] = cmp.Or(o.Since[key], rel.Name)
		}
	}
	return next
}

// Index reads the stored index of releases, on any replica. It may name a release that a user has deleted.
type Index struct{ Sites *sites.Store }

// Before returns the names of up to n releases that are older than one ("": the newest), newest first.
func (x Index) Before(ctx context.Context, release string, n int) ([]string, error) {
	rows, err := x.Sites.ObjectsBefore(ctx, kindIndex, cmp.Or(release, afterAllNames), "", n)
	if err != nil {
		return nil, fmt.Errorf("read the index of releases: %w", err)
	}
	names := make([]string, len(rows))
	for i, row := range rows {
		names[i] = row.Name
	}
	return names, nil
}

// Origins returns the releases that introduced the bundles of a release, which may be among them. The result is nil
// if the release is not indexed.
func (x Index) Origins(ctx context.Context, release string) (map[string]bool, error) {
	row, err := x.origins(ctx, release)
	if row.Since == nil {
		return nil, err
	}
	origins := map[string]bool{}
	for _, name := range row.Since {
		origins[name] = true
	}
	return origins, err
}

// Origin returns the release that introduced a bundle of a release, or "" if that release lacks the bundle.
func (x Index) Origin(ctx context.Context, release, digest string) (string, error) {
	row, err := x.origins(ctx, release)
	return row.Since[originKey(digest)], err
}

// NewestWith returns the newest release that has a bundle, or "".
func (x Index) NewestWith(ctx context.Context, digest string) (string, error) {
	rows, err := x.Sites.ObjectsBefore(ctx, kindOrigins, afterAllNames, `"`+originKey(digest)+`"`, 1)
	if err != nil || len(rows) == 0 {
		return "", err
	}
	return rows[0].Name, nil
}

func (x Index) origins(ctx context.Context, release string) (row originsRow, err error) {
	body, err := x.Sites.Object(ctx, kindOrigins, release)
	if errors.Is(err, sites.ErrNotFound) {
		return row, nil
	}
	if err == nil {
		err = decodeRow(body, &row)
	}
	if err != nil {
		return row, fmt.Errorf("look up the origins of %s: %w", release, err)
	}
	return row, nil
}

func decodeRow(body []byte, into any) error {
	if err := fencedFormat.Check("the index of releases", body); err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

func (x Index) entries(ctx context.Context) (map[string]Entry, error) {
	bodies, err := x.Sites.Objects(ctx, kindIndex)
	if err != nil {
		return nil, fmt.Errorf("read the index of releases: %w", err)
	}
	entries := make(map[string]Entry, len(bodies))
	for _, body := range bodies {
		var e Entry
		if err := decodeRow(body, &e); err != nil {
			return nil, fmt.Errorf("read the index of releases: %w", err)
		}
		entries[e.Name] = e
	}
	return entries, nil
}

// add stores the rows of consecutive releases that follow previous. Rows that exist are kept.
func (x Index) add(ctx context.Context, previous string, releases ...api.Release) error {
	origins, err := x.origins(ctx, previous)
	if err != nil {
		return err
	}
	var originRows, entryRows []sites.LogEntry
	for i := range releases {
		rel := &releases[i]
		origins = origins.next(rel)
		ofOrigins, err := indexFormat.Marshal(origins)
		if err != nil {
			return err
		}
		ofEntry, err := indexFormat.Marshal(entryOf(rel))
		if err != nil {
			return err
		}
		originRows = append(originRows, sites.LogEntry{Name: rel.Name, Body: ofOrigins})
		entryRows = append(entryRows, sites.LogEntry{Name: rel.Name, Body: ofEntry})
	}
	if err := x.Sites.AppendObjects(ctx, kindOrigins, originRows); err != nil {
		return fmt.Errorf("index releases: %w", err)
	}
	if err := x.Sites.AppendObjects(ctx, kindIndex, entryRows); err != nil { // last, because it marks the work as done
		return fmt.Errorf("index releases: %w", err)
	}
	return nil
}

// remove deletes a release's rows of some kinds, and then those of the index.
func (x Index) remove(ctx context.Context, release string, others ...sites.Kind) error {
	for _, kind := range append(others, kindOrigins, kindIndex) {
		if err := x.Sites.DeleteObject(ctx, kind, release); err != nil && !errors.Is(err, sites.ErrNotFound) {
			return fmt.Errorf("delete the records of %s: %w", release, err)
		}
	}
	return nil
}

// ContinueAfter returns the token with which a list of this hub's API begins after a name; "" begins with the first.
func ContinueAfter(name string) (string, error) {
	if name == "" {
		return "", nil
	}
	const latestRevision = -1
	return storage.EncodeContinue("/"+name+"\x00", "/", latestRevision)
}

// EachPage reads the Release objects whose names sort after one ("": all), a page at a time.
func EachPage(ctx context.Context, client *objects.Client, after string, do func(page []api.Release) error) error {
	for {
		token, err := ContinueAfter(after) // the API's own token would expire during a long scan
		if err != nil {
			return err
		}
		page, next, err := kinds.Page[api.Release](ctx, client, metav1.ListOptions{Limit: pageSize, Continue: token})
		if err != nil || len(page) == 0 {
			return err
		}
		if err := do(page); err != nil || next == "" {
			return err
		}
		after = page[len(page)-1].Name
	}
}
