package parent

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	syncEvery   = time.Second
	syncTimeout = 20 * time.Second
	saveEvery   = time.Minute
	// freshFor is how old a stored report may be for a parent that starts to give its region time to reconnect.
	freshFor = 5 * time.Minute
)

// follower syncs with one region. It alone writes the region's mirrors and its report.
type follower struct {
	*Parent
	region  *region
	channel *channel.Listener

	session string // "" after a failure
	sent    *regionapi.Order
	mirror  mirror
	saved   time.Time
}

func (f *follower) run(ctx context.Context) {
	r := f.region
	f.mirror = mirror{store: f.cfg.Sites, region: r.name}
	var heard time.Time
	if f.update(func() { heard = r.Heard }); time.Since(heard) < freshFor {
		heard = time.Now()
	}
	for {
		var removed, awaited, more bool
		var err error
		f.update(func() { removed, awaited = r.Removed, r.joined() && !r.unknown })
		switch {
		case removed:
			if err = f.remove(ctx); err == nil {
				return
			}
		case f.channel.Online(r.name):
			if more, err = f.sync(ctx); err == nil {
				heard = time.Now()
				break
			}
			f.session = ""
			f.channel.Check(r.name, 5*time.Second) // a cut line does not close the connection
		}
		if awaited && !removed && time.Since(heard) > regionapi.Silence {
			err = errors.Join(err, f.giveUp(ctx))
		}
		if ctx.Err() != nil {
			return
		}
		f.noteFailure(err)
		if !more && !loop.WaitUntil(ctx, r.wakes, time.After(syncEvery)) {
			return
		}
	}
}

func (f *follower) noteFailure(err error) {
	text, before := "", ""
	if err != nil {
		text = wire.OneLine(err.Error())
	}
	if f.update(func() { before, f.region.failure = f.region.failure, text }); text != "" && text != before {
		f.cfg.Log.Warn("a region is not synced", "region", f.region.name, "err", err)
	}
}

// sync sends the order and stores the report. more is set if the region has further rows.
func (f *follower) sync(ctx context.Context) (more bool, err error) {
	r := f.region
	if f.session == "" {
		f.session, f.sent = rand.Text(), nil
	}
	request := regionapi.Sync{Version: regionapi.Version, Session: f.session}
	var order *regionapi.Order
	if f.update(func() { order = r.order }); order != f.sent {
		request.Order = order
	}
	body, err := json.Marshal(request)
	if err != nil {
		return false, err
	}
	var report regionapi.Report
	if err := call(ctx, f.channel, http.MethodPost, r.name, regionapi.PathSync, nil, body, &report); err != nil {
		return false, err
	}
	if report.Version != regionapi.Version || (report.First && report.State == nil) || max(len(report.Rows), len(report.Gone)) > regionapi.MaxRows {
		return false, errors.New("the region's report does not follow this hub's protocol")
	}
	if report.State != nil && len(report.State.Rollouts) > 0 && report.State.Rollouts[0].Release == "" {
		return false, errors.New("the region's atoll is older than " + wire.OldestRelease + ": upgrade its hub")
	}
	if f.sent = request.Order; request.Order == nil && !report.First { // a region that has restarted needs the order again
		f.sent = order
	}
	if err := f.mirror.apply(ctx, &report); err != nil {
		return false, err
	}
	return report.More, f.take(ctx, &report)
}

// take stores what a report says besides rows.
func (f *follower) take(ctx context.Context, report *regionapi.Report) error {
	r := f.region
	var before region
	f.update(func() { before = *r })
	last := before.lastReport
	last.Heard = time.Now().UTC()
	if report.Findings != nil {
		var findings []alert.Finding
		if err := json.Unmarshal(report.Findings, &findings); err != nil {
			return fmt.Errorf("read the region's alerts: %w", err)
		}
		last.Findings = findings
	}
	if report.State != nil {
		last.State = *report.State
		// A hub that was restored, or has taken on a hub with a history, must number its next release above the region's.
		isNews := report.First || last.State.Release != before.State.Release
		if number, ok := assignment.ReleaseNumber(last.State.Release.Name); ok && number < 1e6 && isNews {
			if err := f.cfg.Sites.SkipReleases(ctx, number); err != nil {
				return err
			}
		}
	}
	if last.State.Hub != before.Hub || !maps.Equal(last.State.TeamRecipients, before.TeamRecipients) {
		err := f.edit(ctx, r, func(rec *record) error {
			rec.Hub, rec.TeamRecipients = last.State.Hub, last.State.TeamRecipients
			return nil
		})
		if err != nil {
			return err
		}
	}
	f.update(func() {
		r.lastReport, r.live, r.unknown, r.conflicts = last, true, false, f.mirror.conflicts()
		if f.mirror.complete || len(f.mirror.stored) > r.sites { // the memory budget follows this count
			r.sites = len(f.mirror.stored)
		}
	})
	if !before.live {
		f.cfg.Log.Info("region connected", "region", r.name, "url", last.State.Hub.URL)
	}
	if report.State != nil {
		f.cfg.Changed()
		loop.Wake(f.wakes)
	}
	// The next leader starts from the stored report.
	sameRollouts := last.State.Release == before.State.Release && len(last.State.Rollouts) == len(before.State.Rollouts)
	if sameRollouts && time.Since(f.saved) < saveEvery {
		return nil
	}
	f.saved = time.Now()
	return f.put(ctx, kindReport, r.name, last)
}

// giveUp marks a silent region and its sites as unknown.
func (f *follower) giveUp(ctx context.Context) error {
	r := f.region
	var last lastReport
	f.update(func() { r.live, last = false, r.lastReport })
	f.session = "" // so that the region sends every row again
	if err := errors.Join(f.mirror.markUnknown(ctx, last.Heard), f.put(ctx, kindReport, r.name, last)); err != nil {
		return err
	}
	f.update(func() { r.unknown = true })
	f.cfg.Changed()
	f.cfg.Log.Warn("a region does not reach this hub; its sites are unknown", "region", r.name, "heard", last.Heard)
	return nil
}

// remove deletes the record last, so that the next term finishes after a crash.
func (f *follower) remove(ctx context.Context) error {
	r := f.region
	f.channel.Close(r.name, "the region was removed")
	if err := f.mirror.deleteAllBut(ctx, nil); err != nil {
		return err
	}
	for _, kind := range []sites.Kind{kindReport, kindRegion} {
		if err := f.cfg.Sites.DeleteObject(ctx, kind, r.name); err != nil && !errors.Is(err, sites.ErrNotFound) {
			return err
		}
	}
	f.update(func() { delete(f.regions, r.name) })
	f.cfg.Changed()
	close(r.gone)
	return nil
}

// call makes one request of a region, and decodes the JSON answer. An error keeps the region's own text and remedy.
func call(ctx context.Context, regions *channel.Listener, method, region, path string, header http.Header, body []byte, into any) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return callUntilDone(ctx, regions, method, region, path, header, body, into)
}

// callUntilDone is call with no deadline but that of ctx.
func callUntilDone(ctx context.Context, regions *channel.Listener, method, region, path string, header http.Header, body []byte, into any) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+region+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if header != nil {
		request.Header = header
	}
	response, err := regions.Client().Transport.RoundTrip(request)
	if err != nil {
		return unreachable(region, err)
	}
	defer func() { _ = response.Body.Close() }() // only read
	answer := json.NewDecoder(io.LimitReader(response.Body, regionapi.MaxMessageBytes))
	if response.StatusCode == http.StatusOK {
		if err := answer.Decode(into); err != nil {
			return fmt.Errorf("read the answer of region %s: %w", region, err)
		}
		return nil
	}
	var problem wire.Problem
	if answer.Decode(&problem) != nil || problem.Detail == "" {
		return fmt.Errorf("region %s answers %s", region, response.Status)
	}
	if err = fmt.Errorf("region %s: %s", region, wire.OneLine(problem.Detail)); problem.Remedy != "" {
		err = remedy.Wrap(err, "%s", wire.OneLine(problem.Remedy))
	}
	return err
}

func unreachable(region string, cause error) error {
	err := fmt.Errorf("region %s does not answer: %w", region, cause)
	if errors.Is(cause, channel.ErrOffline) {
		err = errors.New(cutOff(region))
	}
	return remedy.Wrap(err, "log in at the region's own hub, whose URL `atoll fleet hub list` shows")
}

func cutOff(region string) string { return "region " + region + " does not reach this hub" }
