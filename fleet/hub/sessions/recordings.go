package sessions

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keepFor   = 90 * 24 * time.Hour
	batch     = 500
	afterAll  = "9" // sorts after every ID
	maxListed = 200
)

var validID = regexp.MustCompile(`\A[0-9a-f-]{1,40}\z`)

// mayReplay lets users read their own recordings for as long as they could open that shell again.
func (s *Service) mayReplay(who user.Info, r session.Recording) bool {
	var set labels.Set
	site, exists := s.cfg.Site(r.Site)
	if exists {
		set = site.Labels
	}
	if !exists && !s.cfg.Rules.Of(who).Everywhere(access.View) { // a selector such as region!=north matches no labels at all
		return false
	}
	return s.cfg.Rules.AllowsSession(who, access.Replay, set) ||
		(r.User == who.GetName() && s.cfg.Rules.AllowsSession(who, string(session.Shell), set))
}

func decode(format versioned.Format, name string, body []byte, into any) error {
	if err := format.Check("recording "+name, body); err != nil {
		return err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("read recording %s: %w", name, err)
	}
	return nil
}

func (s *Service) serveRecordings(r *http.Request, who user.Info) ([]session.Recording, error) {
	return s.list(r.Context(), who, r.URL.Query().Get("site"), cmp.Or(r.URL.Query().Get("before"), afterAll))
}

// list returns the newest recordings that a user may replay, of one site or of all.
func (s *Service) list(ctx context.Context, who user.Info, site, before string) (found []session.Recording, err error) {
	for {
		entries, err := s.cfg.Store.ObjectsBefore(ctx, kindRecording, before, site, batch)
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			var info session.Recording
			if err := decode(infoFormat, entry.Name, entry.Body, &info); err != nil {
				return nil, err
			}
			if before = entry.Name; (site != "" && info.Site != site) || !s.mayReplay(who, info) {
				continue
			}
			info.Command = "" // reading it is audited, like the rest of a transcript
			if found = append(found, info); len(found) == maxListed {
				return found, nil
			}
		}
		if len(entries) < batch {
			return found, nil
		}
	}
}

func (s *Service) serveTranscript(r *http.Request, who user.Info) (*session.Transcript, error) {
	t, err := s.transcript(r.Context(), who, r.PathValue("id"))
	switch {
	case errors.Is(err, sites.ErrNotFound):
		return nil, route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("%s may replay no recording with this ID", who.GetName()),
			"see `atoll fleet recording list`; other users' recordings need a grant with --sessions replay"))
	case err != nil:
		return nil, err
	default:
		s.cfg.Audit("session.replay", who.GetName(), "site", t.Site, "session", t.ID)
		return &t, nil
	}
}

func (s *Service) transcript(ctx context.Context, who user.Info, id string) (t session.Transcript, err error) {
	if !validID.MatchString(id) {
		return t, sites.ErrNotFound
	}
	body, err := s.cfg.Store.Object(ctx, kindRecording, id)
	if err != nil {
		return t, err
	}
	var info storedInfo
	if err := decode(infoFormat, id, body, &info); err != nil {
		return t, err
	}
	if t.Recording = info.Recording; !s.mayReplay(who, t.Recording) {
		return t, sites.ErrNotFound
	}
	c := codec{s.cfg.Keys}
	if err := c.open(id, info.SealedCommand, &t.Command); err != nil {
		return t, err
	}
	for n := 0; ; n++ {
		var events []session.Event
		body, err := s.cfg.Store.Object(ctx, kindEvents, chunkName(id, n))
		if errors.Is(err, sites.ErrNotFound) {
			return t, nil
		}
		if err == nil {
			events, err = c.decodeChunk(chunkName(id, n), body)
		}
		if err != nil {
			return t, err
		}
		t.Events = append(t.Events, events...)
	}
}

// Prune deletes old recordings until ctx ends. Their number is not limited, or new shells could push out evidence.
func (s *Service) Prune(ctx context.Context) {
	for {
		// Repeated, because an older replica may record during an upgrade.
		if err := s.encryptOld(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("recordings of an earlier release stay unencrypted for now", "err", err)
		}
		if !retry.Sleep(ctx, time.Hour) {
			return
		}
		now := time.Now()
		for _, kind := range []sites.Kind{kindRecording, kindEvents} {
			if err := s.cfg.Store.TrimObjects(ctx, kind, idAt(now.Add(-keepFor)), math.MaxInt32); err != nil && ctx.Err() == nil {
				s.cfg.Log.Warn("old recordings stay in the database for now", "err", err)
			}
		}
	}
}
