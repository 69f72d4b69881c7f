package hub_test

import (
	"cmp"
	"context"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/render/workcopy"
	"github.com/atollhq/atoll/internal/checktest"
)

// A new place that takes a credential belongs in leaks_plant_test.go. New routes are searched without a change.
func TestNoPlantedSecretLeaks(t *testing.T) {
	if os.Getenv(envPlanted) == "" { // the hub needs other settings, and a process can start only one
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), envPlanted+"=1")
		out, err := child.CombinedOutput()
		if err != nil {
			t.Errorf("%v:\n%s", err, out)
		} else if indexOfValue(string(out), markPrefix) >= 0 { // Kubernetes' own log goes to the standard error
			t.Errorf("the output of the hub's process has a marked value:\n%s", out)
		}
		return
	}
	plantInArchive(t)
	c, release, store := plantInRepository(t)
	plantInCommitStatuses(t, failAtHosts(t, c))
	names := slices.Concat(plantInSources(t), plantInReceivers(t), []string{leakSite, leakTeam, "till", release})
	failWithSettings(t, store)

	requests := readRequests(t, release, names)
	plan := hubapi.NewPlan{
		Files: checktest.Must(workcopy.Pack(os.DirFS(c.dir))), Manifests: &hubapi.ManifestQuery{Site: leakSite, Diff: true},
	}
	for i, r := range everyRole(t) {
		requests = slices.DeleteFunc(requests, func(path string) bool {
			answer := r.read(path)
			search(t, "GET "+path+" for "+r.token.User, answer, r.maySee(path)...)
			// The first user may read everything. What that user does not find, and the static pages, need no second look.
			return i == 0 && (strings.HasPrefix(answer, "404") || strings.Contains(answer, "Content-Type: text/html"))
		})
		code, planned := call(t, shared.nobody, r.token.Token, http.MethodPost, "/v1/plan", plan)
		search(t, "a plan for "+r.token.User, planned, r.maySee("/v1/plan")...)
		rendered := r.read("/v1/releases/newest/rendered?site=" + leakSite)
		switch user := r.token.User; {
		case r.clones && !strings.Contains(rendered, shared.planted[inRepository+" variable"]):
			t.Errorf("%s may clone, but does not get a Secret's clear values: %s", user, rendered)
		case user == "south-viewer" && !strings.Contains(rendered, `"hidden-`):
			t.Errorf("%s gets no Secret with hidden values: %s", user, rendered)
		case user == "with-atoll-fleet-reviewer" && !strings.Contains(planned, `"hidden-`):
			t.Errorf("the plan for %s has no Secret with hidden values: %d %s", user, code, planned)
		}
	}

	search(t, "the alerts and commit statuses", shared.echo.messages.String())
	search(t, "the hub's log", shared.logs.String())
	last := ask(t, "", http.MethodDelete, fleetPath+"sources/none", http.Header{"Authorization": {"Bearer " + c.token()}}).Header.Get("Audit-Id")
	audit := func() string {
		return string(checktest.Must(os.ReadFile(filepath.Join(shared.dir, "audit.log")))) +
			string(checktest.Must(os.ReadFile(filepath.Join(shared.dir, "audit-fleet.log"))))
	}
	awaitText(t, "the audit log's last batch", last, audit)
	search(t, "the audit logs", audit())
}

// reader is a user with one of the hub's roles.
type reader struct {
	*person
	clones bool
}

func everyRole(t *testing.T) []reader {
	readers := []reader{
		{signIn(t, "root", "cluster-admin"), true},
		{teamMember(t, "team-viewer", "viewer", "", leakTeam), false}, {teamMember(t, "team-operator", "operator", "", leakTeam), false},
	}
	for role, clones := range map[string]bool{"planner": false, "reviewer": false, "viewer": true, "editor": true, "admin": true} {
		readers = append(readers, reader{signInAs(t, "atoll-fleet-"+role), clones})
	}
	for _, role := range []string{"viewer", "operator", "admin"} {
		readers = append(readers,
			reader{grantee(t, "south-"+role, role, "south", ""), false}, reader{grantee(t, "everywhere-"+role, role, "", ""), true})
	}
	for _, r := range readers {
		shared.planted["token of "+r.token.User] = r.token.Token
	}
	return append(readers, reader{&person{t: t, client: shared.nobody}, false})
}

// signInAs is signIn that also takes the roles which the dashboard does not admit.
func signInAs(t *testing.T, role string) *person {
	name := "with-" + role
	if role != "atoll-fleet-planner" && role != "atoll-fleet-reviewer" {
		return signIn(t, name, role)
	}
	p := &person{t: t, client: shared.nobody}
	p.token.User, p.token.Token = name, newPlanUser(t, name, role).token
	return p
}

// maySee returns the beginnings of the places whose values a route shows the reader by design.
func (r reader) maySee(path string) (places []string) {
	switch {
	case strings.HasPrefix(path, "/api/v1/secrets") && r.token.User == "root":
		return []string{""}
	case strings.HasPrefix(path, fleetPath+"sources"):
		places = append(places, inSourceURL+" of an archive")
	case strings.HasPrefix(path, fleetPath+"receivers"):
		places = append(places, inReceiverURL)
	}
	if r.clones {
		places = append(places, inRepository)
	}
	return places
}

// read returns the status, the headers and the body of an answer. A stream is read for a moment, which can only miss a leak.
func (r reader) read(path string) string {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	request := checktest.Must(http.NewRequestWithContext(ctx, http.MethodGet, shared.url+path, nil))
	if r.token.Token != "" {
		request.Header.Set("Authorization", "Bearer "+r.token.Token)
	}
	for pair := range slices.Chunk(r.own(), 2) {
		request.Header.Set(pair[0], pair[1])
	}
	answer := checktest.Must(r.client.Do(request))
	if strings.Contains(path, "watch=") || strings.HasPrefix(path, "/ui/events") {
		defer time.AfterFunc(50*time.Millisecond, cancel).Stop()
	}
	var text strings.Builder
	text.WriteString(answer.Status + "\n")
	checktest.NoError(r.t, answer.Header.Write(&text))
	_, _ = io.Copy(&text, answer.Body) // a stream ends with an error
	checktest.NoError(r.t, answer.Body.Close())
	return text.String()
}

// readRequests returns a path for each route that answers GET, once for each name that the route could take. It adds the
// requests of scopeRules, which have the parameters that some routes need.
func readRequests(t *testing.T, release string, names []string) []string {
	routes, kubernetes := hubRoutes(t)
	lines := slices.Concat(slices.Collect(maps.Keys(routes)), kubernetes, slices.Concat(slices.Collect(maps.Values(scopeRules))...))
	lines = append(lines, `GET /v1/releases/newest/rendered?site=new&adopt={"metadata":{"name":"new","labels":{"region":"south"}}}`)
	values, paths := map[string]string{"{site}": leakSite, "{app}": "till", "{release}": release}, map[string]bool{}
	for _, line := range lines {
		pattern, request, _ := strings.Cut(line, " > ")
		path := strings.TrimPrefix(cmp.Or(request, pattern), "GET ")
		if !strings.HasPrefix(path, "/") {
			continue
		}
		path = strings.NewReplacer(ownSite, leakSite, "{$}", "", `"`, "%22").Replace(path)
		for _, name := range names {
			paths[placeholder.ReplaceAllStringFunc(path, func(key string) string { return cmp.Or(values[key], name) })] = true
		}
	}
	return slices.Sorted(maps.Keys(paths))
}
