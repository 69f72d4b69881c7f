package sso

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// graceRechecks is for how many recheck intervals a login works without a confirmation. The limit exists because the
	// hub cannot tell an outage from a provider that answers 500 for a deleted user.
	graceRechecks = 5
	maxRetryPause = 30 * time.Second
	// busyFor outlasts a recheck. It runs out only if the replica died during one.
	busyFor  = 2 * providerTimeout
	busyPoll = 100 * time.Millisecond
)

// step is what a request does with a login.
type step int

const (
	accept  step = iota
	recheck      // ask the provider
	wait         // another request is asking the provider
	suspend      // refuse for now; the login works again once the provider confirms it
)

func (l *login) next(now time.Time, interval time.Duration) step {
	age := now.Sub(l.Confirmed)
	inGrace := age < graceRechecks*interval
	busy := now.Before(l.BusyUntil)
	switch {
	case age < interval:
		return accept
	case busy && inGrace && !l.Failed.IsZero(): // do not hold up every request while the provider is down
		return accept
	case busy:
		return wait
	case now.Sub(l.Failed) >= min(interval, maxRetryPause):
		return recheck
	case inGrace:
		return accept
	}
	return suspend
}

// Check returns a token's user and login ID. It asks the provider first if the last answer is too old.
// Errors: sites.ErrBadToken.
func (s *Service) Check(ctx context.Context, token string) (who Identity, id string, err error) {
	for {
		l, key, err := s.open(ctx, token)
		if err != nil {
			return Identity{}, "", err
		}
		switch l.next(s.cfg.Now(), s.cfg.Recheck) {
		case accept:
			return l.Identity, l.ID, nil
		case suspend:
			return Identity{}, "", remedy.Wrap(
				fmt.Errorf("%w for now: the identity provider has not confirmed %s since %s: %s", sites.ErrBadToken, l.User, l.Confirmed.Format(time.RFC3339), l.Problem),
				"the login works again when the provider does; use a local token meanwhile")
		case recheck:
			// A caller that hangs up must not lose the new refresh token.
			detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), busyFor)
			err := s.recheck(detached, l.ID, key)
			cancel()
			if err != nil {
				return Identity{}, "", err
			}
		case wait:
			if !retry.Sleep(ctx, busyPoll) {
				return Identity{}, "", ctx.Err()
			}
		}
	}
}

var errNotDue = errors.New("another request has taken the recheck")

// recheck reserves the refresh token, asks the provider and stores the outcome.
func (s *Service) recheck(ctx context.Context, id, key string) error {
	var before login
	err := s.change(ctx, id, func(l *login) error {
		if l.next(s.cfg.Now(), s.cfg.Recheck) != recheck {
			return errNotDue
		}
		l.BusyUntil = s.cfg.Now().Add(busyFor).UTC()
		before = *l
		return nil
	})
	if errors.Is(err, errNotDue) {
		return nil
	}
	if err != nil {
		return err
	}
	refreshToken, ok := unseal(key, before.RefreshToken)
	if !ok {
		return s.end(ctx, before, errors.New("the stored refresh token is damaged"))
	}
	a, failure := s.provider.refresh(ctx, refreshToken, before.Subject)
	if errors.Is(failure, errRefused) {
		return s.end(ctx, before, failure)
	}
	var who Identity
	if failure == nil {
		if who, err = a.claims.identity(s.cfg.Settings); err != nil {
			return s.end(ctx, before, err)
		}
	}
	err = s.change(ctx, id, func(l *login) error {
		l.BusyUntil, l.RefreshToken = time.Time{}, seal(key, a.refreshToken)
		if failure != nil {
			l.Failed, l.Problem = s.cfg.Now().UTC(), failure.Error()
		} else {
			l.Identity, l.Confirmed, l.Failed, l.Problem = who, s.cfg.Now().UTC(), time.Time{}, ""
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case failure != nil && before.Failed.IsZero():
		s.cfg.Log.Warn("the identity provider does not confirm a login", "user", before.User, "err", failure, "try", remedy.Of(failure))
	case failure == nil && (who.User != before.User || !slices.Equal(who.Groups, before.Groups)):
		s.cfg.Audit("sso.changed", who.User, "login", id, "groups", strings.Join(who.Groups, ","))
	}
	return nil
}

func (s *Service) end(ctx context.Context, l login, cause error) error {
	if err := s.Delete(ctx, l.ID); err != nil && !errors.Is(err, sites.ErrNotFound) {
		return fmt.Errorf("end login %s: %w", l.ID, err)
	}
	s.cfg.Audit("sso.ended", l.User, "login", l.ID, "reason", cause.Error())
	return errEnded()
}
