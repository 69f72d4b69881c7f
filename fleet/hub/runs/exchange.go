package runs

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/loop"
)

const (
	pingEvery   = 30 * time.Second
	silentAfter = 75 * time.Second
)

// contact is the only writer of a member's rows while it runs.
func (s *Service) contact(ctx context.Context, r *run, m *member) {
	err := s.exchange(ctx, r, m)
	s.mu.Lock()
	defer s.mu.Unlock()
	m.wake, m.live, m.problem = nil, false, ""
	if err != nil {
		m.retryAt = time.Now().Add(m.backoff.Next())
		if !errors.Is(err, channel.ErrOffline) {
			m.problem = runapi.Line("the last attempt to reach the site failed: " + err.Error())
		}
	}
	loop.Wake(s.wake)
}

// exchange answers a site's statuses until there is a result, or nothing to wait for.
func (s *Service) exchange(ctx context.Context, r *run, m *member) error {
	s.mu.Lock()
	site, wake, outputBytes := m.Site, m.wake, r.Work.OutputBytes
	s.mu.Unlock()
	conn, err := s.cfg.Dial(ctx, site, runapi.Path+r.id, nil)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // Close returns no errors, and ends the goroutine below
	conn.KeepAlive(pingEvery, silentAfter)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	statuses, ended := make(chan *runapi.Status), make(chan error, 1)
	go func() {
		ended <- runapi.Receive(conn, func(status *runapi.Status) error {
			if err := status.Clean(outputBytes); err != nil {
				return err
			}
			select {
			case statuses <- status:
			case <-ctx.Done():
			}
			return ctx.Err()
		})
	}()
	var status *runapi.Status
	var sent runapi.Action
	for first := time.After(silentAfter); ; {
		select {
		case status = <-statuses:
			first = nil
			loop.Wake(s.wake)
		case <-wake:
		case <-first:
			return errors.New("the site cannot read its record of the run")
		case err := <-ended:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
		if status == nil {
			continue
		}
		if done, err := s.answer(ctx, r, m, status, conn, &sent); done || err != nil {
			return err
		}
	}
}

// answer stores what a status changes, and only then sends the next order.
func (s *Service) answer(ctx context.Context, r *run, m *member, status *runapi.Status, conn io.Writer, sent *runapi.Action) (done bool, err error) {
	s.mu.Lock()
	site := s.site(r, m.Site)
	next := r.reply(m, site, status, time.Now())
	order := runapi.Order{Site: m.Site, ID: r.id, Ticket: status.Ticket, Action: next.action, Name: r.Name, User: r.User, Expires: r.Expires}
	if next.action == runapi.Prepare || next.action == runapi.Start {
		order.Work, order.Role = r.Work, r.scope.Role(site.Labels).String()
	}
	s.mu.Unlock()
	if status.State.Final() && len(status.Output) > 0 {
		next.result.LastLine = lastLine(status.Output)
		if err := s.put(ctx, kindOutput(r.id), order.Site, runapi.SiteOutput{Site: order.Site, Containers: status.Output}); err != nil {
			return false, err
		}
	}
	if next.store {
		if err := s.put(ctx, kindResult(r.id), order.Site, next.result); err != nil {
			return false, err
		}
	}
	s.mu.Lock()
	if next.result.State.Final() && !m.State.Final() && s.cfg.Ended != nil {
		s.cfg.Ended(m.Site, endOf(r, next.result.Progress, time.Now()))
	}
	m.result, m.live = next.result, true
	s.publish(r, time.Now())
	s.mu.Unlock()
	if next.action <= *sent {
		return next.done, nil
	}
	envelope, err := runapi.Seal(&order, s.cfg.Key())
	if *sent = next.action; err == nil {
		err = runapi.Send(conn, envelope)
	}
	return next.done, err
}

// endOf returns the event for a site's timeline. The result may arrive long after the run, over a cut uplink.
func endOf(r *run, p runapi.Progress, now time.Time) wire.Event {
	if p.Finished.After(r.Created) && p.Finished.Before(now) {
		now = p.Finished
	}
	text := "run " + r.Name + ": " + strings.ToLower(string(p.State))
	if r.Reason != "" {
		text += "; reason for the run: " + r.Reason
	}
	return wire.Event{Time: now, Kind: timeline.Operation, Subject: "run/" + r.Name, Text: text, By: r.User}
}

func lastLine(output []runapi.Output) (line string) {
	for _, o := range output {
		if text := strings.TrimSpace(o.Text); text != "" {
			line = runapi.Line(text[strings.LastIndexByte(text, '\n')+1:])
		}
	}
	return line
}
