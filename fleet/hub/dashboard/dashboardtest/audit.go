package dashboardtest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
)

// Search implements dashboard.Trail with the history of the made-up releases, after the enrolment of the first sites.
func (h *Hub) Search(_ context.Context, q auditapi.Query) (auditapi.Page, error) {
	type facts = map[string]string
	var all []auditapi.Event // newest first
	add := func(at time.Time, event, user string, f facts) {
		all = append(all, auditapi.Event{ID: fmt.Sprint(9999 - len(all)), Time: at, Event: event, User: user, Facts: f})
	}
	add(h.began.Add(-20*time.Minute), "sso.login", "sso:oli@shops.example", facts{"groups": "sso:operations"})
	add(h.began.Add(-50*time.Minute), "site.update", "sso:oli@shops.example", facts{"site": "store-00000", "change": `{"labels":{"format":"large"}}`})
	for _, r := range releases(h.began) {
		add(r.At.Add(2*time.Hour), "rollout.steered", "sso:oli@shops.example", facts{"rollout": r.Name, "promote": "1", "reason": h.outside("the canaries traded all morning")})
		add(r.At.Add(time.Hour), "rollout.awaitingapproval", "", facts{"rollout": r.Name})
		add(r.At, "release", r.PushedBy, facts{"release": r.Name, "commit": r.Commit})
	}
	for i := range min(h.sites, 150) {
		name := Site(i, h.began).Name
		add(h.began.AddDate(0, -5, -i), "site.approve", "ann", facts{"site": name})
	}
	page := auditapi.Page{Events: []auditapi.Event{}}
	for _, e := range all {
		if (q.Before != "" && e.ID >= q.Before) || !q.Keep(&e) {
			continue
		}
		if len(page.Events) == q.Limit {
			page.Continue = page.Events[q.Limit-1].ID
			break
		}
		page.Events = append(page.Events, e)
	}
	return page, nil
}

// Enrolment serves a made-up waiting room and enrolment tokens, for reading only.
func (h *Hub) Enrolment() http.Handler {
	ago := func(d time.Duration) string { return h.began.Add(-d).Format(time.RFC3339) }
	const day = 24 * time.Hour
	mux := http.NewServeMux()
	failureRoutes(mux)
	historyRoutes(mux)
	mux.HandleFunc("GET /v1/waiting", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"items":[
			{"id":"kq7m-x2fd","wish":"store-10421","node":"till-1","hardware":%q,"from":"198.51.100.24","since":%q,"seen":%q},
			{"id":"b4tn-ze6w","wish":"site","node":"back-office","hardware":"ThinkCentre M75q","from":"203.0.113.80","since":%q,"seen":%[3]q,
			 "labels":{"region":"south"},"note":"has token 7hd2ka, which ended when store-00310 was revoked"}]}`,
			h.outside("NUC13ANHi5"), ago(4*time.Minute), ago(0), ago(3*time.Hour))
	})
	mux.HandleFunc("GET /v1/enrol-tokens", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"items":[
			{"id":"p3w9rc","labels":{"region":"north"},"maxUses":200,"uses":[{}%s],"created":%q,"expires":%q,"by":"ann","note":"spring refits"},
			{"id":"m8vq4e","site":"store-10422","maxUses":1,"created":%[2]q,"expires":%[3]q,"by":"sso:oli@shops.example"},
			{"id":"7hd2ka","labels":{"region":"south"},"maxUses":500,"uses":[{}%[1]s%[1]s],"created":%[4]q,"ended":%[2]q,"endedBy":"store-00310","by":"ann"}]}`,
			strings.Repeat(",{}", 36), ago(day), ago(-2*day), ago(40*day))
	})
	return mux
}
