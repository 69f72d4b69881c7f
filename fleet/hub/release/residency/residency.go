// Package residency applies the apps' require selectors beyond their own commit: to label edits, recoveries and the
// assignment of older releases.
//
// The selectors of the newest release count at once, whichever release a site is assigned. They are kept in one row of
// the site database, so every replica can read them without the repository. A fleet without require has no such row.
package residency

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindRequire sites.Kind       = "require"
	rowName                      = "apps"
	format      versioned.Format = 1
)

type row struct {
	ByApp map[string]string `json:"byApp"`
}

// Rules are the selectors by app.
type Rules map[string]labels.Selector

// Read returns the rules in force.
func Read(ctx context.Context, rows *sites.Store) (Rules, error) {
	body, err := rows.Object(ctx, kindRequire, rowName)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	var stored row
	if err == nil {
		err = format.Check("the record of require selectors", body)
	}
	if err == nil {
		err = json.Unmarshal(body, &stored)
	}
	if err != nil {
		return nil, fmt.Errorf("read the apps' require selectors: %w", err)
	}
	rules := Rules{}
	for app, text := range stored.ByApp {
		if rules[app], err = labels.Parse(text); err != nil {
			return nil, fmt.Errorf("read the require selector of app %s: %w", app, err)
		}
	}
	return rules, nil
}

// With returns the rules once a commit is released. A removed app keeps its rule, because sites may still run the app.
func (r Rules) With(fleet *repo.Fleet) Rules {
	next := Rules{}
	maps.Copy(next, r)
	for _, app := range fleet.Apps {
		if delete(next, app.Name); app.Require != nil {
			next[app.Name] = app.Require
		}
	}
	return next
}

// Record puts the rules of a commit in force. Only the leader calls it, while it makes the commit's release.
func Record(ctx context.Context, rows *sites.Store, fleet *repo.Fleet) error {
	old, err := Read(ctx, rows)
	if err != nil {
		return err
	}
	next := old.With(fleet).texts()
	if maps.Equal(next, old.texts()) {
		return nil
	}
	if err := rows.ChangeObject(ctx, kindRequire, rowName, func([]byte) ([]byte, error) { return format.Marshal(row{next}) }); err != nil {
		return fmt.Errorf("record the apps' require selectors: %w", err)
	}
	return nil
}

func (r Rules) texts() map[string]string {
	texts := map[string]string{}
	for app, selector := range r {
		texts[app] = selector.String()
	}
	return texts
}

// Permits reports whether an app may run at a site with such labels.
func (r Rules) Permits(app string, siteLabels labels.Set) bool {
	return r[app] == nil || r[app].Matches(siteLabels)
}
