package sitehistory

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// userOf returns who pushed the release or ordered the host update of an event, which the site does not know. Looking
// that up when a timeline is read spares the lookup for each of thousands of sites.
func (s *Service) userOf(ctx context.Context, e wire.Event) string {
	update, isUpdate := strings.CutPrefix(e.Subject, timeline.HostUpdatePrefix)
	key := e.Subject
	switch {
	case e.Kind == timeline.Operation && isUpdate:
		key += e.Time.Format(time.DateOnly) // a later host update may have the same name
	case e.Kind != timeline.Release || e.By != "" || e.Subject == "" || strings.Contains(e.Text, undoTo):
		return e.By
	}
	if known, ok := s.users.Get(key); ok {
		return known.(string)
	}
	var user string
	if isUpdate {
		page, _ := s.cfg.Trail.Search(ctx, auditapi.Query{
			Before: fmt.Sprintf("%019d", e.Time.UnixNano()), Text: update, Limit: 1,
			Keep: func(a *auditapi.Event) bool {
				return a.Event == "object.create" && a.Facts["resource"] == "hostupdates" && a.Facts["name"] == update
			},
		})
		if len(page.Events) == 0 { // the event is shown without a user
			return ""
		}
		user = page.Events[0].User
	} else if release, err := kinds.Get[api.Release](ctx, s.cfg.Objects, e.Subject); err == nil {
		user = release.Spec.PushedBy
	} else {
		return ""
	}
	s.users.Add(key, user)
	return user
}
