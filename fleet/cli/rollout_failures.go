package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// Each log is a request over a shop's uplink, and an entry in the audit log.
	causesWithLogs = 5
	sitesForLog    = 3
	listedSites    = 10
)

// rolloutDetails is a Rollout object with what the hub knows about its failures.
type rolloutDetails struct {
	*api.Rollout
	Images   []hubapi.AppImageChange `json:"images,omitempty"`
	Failures []rolloutFailure        `json:"failures,omitempty"`
}

type rolloutFailure struct {
	hubapi.FailureGroup
	Log *siteLog `json:"log,omitempty"`
}

type siteLog struct {
	Site string `json:"site"`
	failurelog.Excerpt
}

// readRolloutDetails only warns of what it cannot read.
func readRolloutDetails(ctx context.Context, warnings io.Writer, h *hubclient.Client, r *api.Rollout) rolloutDetails {
	d := rolloutDetails{Rollout: r}
	found, err := h.RolloutFailures(ctx, r.Name)
	if err == nil {
		d.Images, err = h.RolloutImages(ctx, r.Name)
	}
	if err != nil {
		found.Warnings = append(found.Warnings, fmt.Sprintf("failures and images are not shown: %v", err))
	}
	printWarnings(warnings, found.Warnings)
	d.Failures = make([]rolloutFailure, len(found.Groups))
	var wg sync.WaitGroup
	for i, g := range found.Groups {
		if d.Failures[i].FailureGroup = g; i < causesWithLogs && g.App != "" {
			wg.Go(func() { d.Failures[i].Log = firstLog(ctx, h, g) })
		}
	}
	wg.Wait()
	return d
}

func printWarnings(w io.Writer, warnings []string) {
	for _, warning := range warnings {
		_, _ = fmt.Fprintln(w, "Warning:", warning)
	}
}

// firstLog returns the lines of the first site that has some, or else why the first site has none.
func firstLog(ctx context.Context, h *hubclient.Client, g hubapi.FailureGroup) (first *siteLog) {
	for _, site := range g.Sites[:min(len(g.Sites), sitesForLog)] {
		e, err := h.FailureLog(ctx, g.App, site)
		if err != nil {
			e.Missing = err.Error()
		}
		log := &siteLog{site.Name, e}
		if len(e.Lines) > 0 {
			return log
		}
		first = cmp.Or(first, log)
	}
	return first
}

func (d rolloutDetails) print(w io.Writer) error {
	if err := printRollout(w, d.Rollout); err != nil {
		return err
	}
	var text strings.Builder
	if len(d.Images) > 0 {
		text.WriteString("\nImages:\n")
	}
	for _, change := range d.Images {
		text.WriteString("  " + change.App + ": " + describeImages(hubapi.ImageChange{Before: change.Before, After: change.After}) + "\n")
	}
	for _, f := range d.Failures {
		text.WriteString("\n" + strings.Join(f.lines(), "\n  ") + "\n")
	}
	_, err := io.WriteString(w, text.String())
	return err
}

func (f rolloutFailure) lines() []string {
	title := cmp.Or(f.App, "The release") + " failed at " + prose.Count(len(f.Sites), "site")
	if f.Undo {
		title += " during the undo"
	}
	lines := []string{title + ":", "Cause:  " + f.Cause}
	for _, outcome := range []struct {
		is    hubapi.Outcome
		words string
	}{
		{hubapi.OutcomeFailed, "not rolled back"}, {hubapi.OutcomeTimedOut, "timed out"},
		{hubapi.OutcomeRolledBack, "rolled back"}, {hubapi.OutcomeRecovered, "recovered"},
	} {
		var names []string
		for _, site := range f.Sites {
			if site.Outcome == outcome.is {
				names = append(names, site.Name)
			}
		}
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf("Sites:  %s (%s)", prose.Some(names, listedSites), outcome.words))
		}
	}
	if images := describeImages(f.Images); images != "" {
		lines = append(lines, "Images: "+images)
	}
	return append(lines, f.Log.lines()...)
}

func (l *siteLog) lines() []string {
	switch {
	case l == nil:
		return nil
	case len(l.Lines) == 0:
		return []string{fmt.Sprintf("Log:    none from %s: %s", l.Site, l.Missing)}
	}
	title := fmt.Sprintf("Log:    %s, pod %s/%s, container %s", l.Site, l.Namespace, l.Pod, l.Container)
	if l.Previous {
		title += " before its last restart"
	}
	lines := []string{title + ", read at " + l.At.UTC().Format(time.RFC3339)}
	for _, line := range l.Lines {
		lines = append(lines, "  | "+line)
	}
	return lines
}

func describeImages(c hubapi.ImageChange) string {
	list := func(images []string) string { return wire.OneLine(prose.Some(images, 4)) }
	switch {
	case len(c.Before) > 0:
		return list(c.Before) + " -> " + cmp.Or(list(c.After), "removed")
	case len(c.After) > 0 && len(c.Unchanged) > 0:
		return list(c.After) + " (added)"
	case len(c.After) == 0 && len(c.Unchanged) > 0:
		return list(c.Unchanged) + " (unchanged)"
	}
	return list(c.After)
}

// imageTags shortens references for a table: registry.example/shop/pos:1.4 becomes pos:1.4. JSON has them in full.
func imageTags(images []string) string {
	tags := make([]string, len(images))
	for i, image := range images {
		name, digest, _ := strings.Cut(image, "@")
		if tags[i] = name[strings.LastIndexByte(name, '/')+1:]; digest != "" && !strings.Contains(tags[i], ":") {
			tags[i] += "@" + prose.Truncate(digest, len("sha256:")+8)
		}
	}
	return wire.OneLine(prose.Some(slices.Compact(tags), 3))
}
