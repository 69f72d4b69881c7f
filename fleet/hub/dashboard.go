package hub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/dashboard"
	"github.com/atollhq/atoll/fleet/hub/internal/auth"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/version"
)

// screens are the dashboard's side of the hub: what it shows, and what people do there.
type screens struct {
	p        *parts
	fleet    *dashboard.Fleet
	sessions *dashboard.Sessions
	handler  *dashboard.Dashboard
	board    *board
}

func newScreens(p *parts) (*screens, error) {
	s := &screens{p: p, fleet: dashboard.NewFleet(nil), sessions: dashboard.NewSessions(sessionStore{p.sites}, nil)}
	s.board = newBoard(s.fleet)
	var err error
	s.handler, err = dashboard.New(dashboard.Config{
		Fleet: s.fleet, Backend: s, Sessions: s.sessions, Version: version.Version, Log: p.log.With("component", "dashboard"),
	})
	return s, err
}

func (s *screens) routes(mux *http.ServeMux) {
	mux.Handle("/ui/", s.p.forward.ToLeader(s.handler))
	mux.HandleFunc("GET /ui", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/ui/", http.StatusFound) })
}

// isBrowser tells a person who types the hub's address from a client of the API, which asks for other kinds of documents.
func isBrowser(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html")
}

// ofBrowser gives a request of a page of the dashboard to a site the token of its session. What a site answers is not the hub's own: only
// requests with the session's word are let through, so that no such answer can be opened as a page of this origin, and if one is, nothing in
// it runs.
func (s *screens) ofBrowser(w http.ResponseWriter, r *http.Request) *http.Request {
	w.Header().Set("Content-Security-Policy", "sandbox; default-src 'none'; frame-ancestors 'none'")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.Header.Get("Authorization") != "" {
		return r
	}
	token, err := s.sessions.Token(r, true)
	if err != nil {
		return r // and nobody, for who is asked next
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Del("Cookie")
	r.Header.Del(dashboard.HeaderCSRF)
	return r
}

// run keeps what is shown at what the database and the API say.
func (s *screens) run(ctx context.Context, ready func()) error {
	// Streams to browsers end before the server waits for its requests.
	defer context.AfterFunc(ctx, s.handler.Close)()
	client := s.p.objects
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop, err := s.board.start(ctx, client)
	if err != nil {
		return err
	}
	wg.Go(func() {
		defer stop()
		s.board.keep(ctx)
	})
	ready()
	for ctx.Err() == nil {
		page, err := s.p.sites.List(ctx, nil, "", 0)
		if err != nil {
			return fmt.Errorf("read the sites: %w", err)
		}
		all := make([]dashboard.Site, 0, len(page.Sites))
		for i := range page.Sites {
			all = append(all, showSite(&page.Sites[i]))
		}
		s.fleet.Replace(all)
		changes, err := s.p.sites.Watch(page.Version)
		if errors.Is(err, sites.ErrExpired) {
			continue
		}
		if err != nil {
			return err
		}
		s.follow(ctx, changes)
		changes.Stop()
	}
	return nil
}

// follow takes changes of sites until there are too many at once, when it is quicker to list.
func (s *screens) follow(ctx context.Context, changes *sites.Watcher) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.fleet.Tick()
		case e, ok := <-changes.Events():
			switch {
			case !ok:
				return
			case e.Deleted:
				s.fleet.Remove(e.Site.Name)
			default:
				s.fleet.Put(showSite(e.Site))
			}
		}
	}
}

func showSite(o *api.Site) dashboard.Site {
	st := &o.Status
	s := dashboard.Site{
		Name: o.Name, Labels: o.Labels, Phase: string(st.Phase), Desired: st.Desired, Current: st.Current, Generation: st.Generation, DesiredGeneration: st.DesiredGeneration,
		Apps: st.Apps.Total, AppsReady: st.Apps.Ready, AppsFailed: st.Apps.Failed - st.Apps.RolledBack, RolledBack: st.Apps.RolledBack > 0, Message: st.Message, Pinned: o.Spec.Pin != "", Suspended: o.Spec.Suspend,
		Boxes: len(st.Nodes), BoxesDown: len(st.Nodes) - st.ReadyNodes(), Uplink: st.Uplink,
	}
	if st.Since != nil {
		s.Since = st.Since.Time
	}
	if d := o.Spec.Network.MayBeAwayFor; d != nil {
		s.MayBeAwayFor = d.Duration
	}
	return s
}

// who returns the user of a token.
func (s *screens) who(ctx context.Context, token string) (user.Info, error) {
	if token == "" {
		return nil, dashboard.ErrNobody
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "/ui/", nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	who, err := s.p.gate.User(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", dashboard.ErrNobody, err)
	}
	return who, nil
}

// Check implements dashboard.Backend.
func (s *screens) Check(ctx context.Context, token string) (*dashboard.Viewer, error) {
	who, err := s.who(ctx, token)
	if err != nil {
		return nil, err
	}
	scope := s.p.gate.Scope(who)
	if !scope.Anywhere(access.View) {
		return nil, remedy.Wrap(fmt.Errorf("%w: no grant and no role lets %s see any site", dashboard.ErrForbidden, who.GetName()),
			"let an administrator make a grant: atoll fleet user grant %s --role viewer --sites SELECTOR", who.GetName())
	}
	v := &dashboard.Viewer{Name: who.GetName(), Role: "viewer", Scope: scope.String()}
	if scope.Bounded() && !scope.Everywhere(access.View) {
		v.Sees = func(set map[string]string) bool { return scope.Allows(access.View, set) }
	}
	for _, role := range []access.Role{access.Operator, access.Admin} {
		if verb := map[access.Role]string{access.Operator: access.Operate, access.Admin: access.Administer}[role]; scope.Anywhere(verb) {
			v.Role, v.Steers = role.String(), true
		}
	}
	return v, nil
}

// showError says an error in the words of the dashboard.
func showError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, auth.ErrForbidden), apierrors.IsForbidden(err):
		return fmt.Errorf("%w: %w", dashboard.ErrForbidden, err)
	case errors.Is(err, sites.ErrNotFound), errors.Is(err, fs.ErrNotExist), apierrors.IsNotFound(err):
		return fmt.Errorf("%w: %w", dashboard.ErrNotFound, err)
	case apierrors.IsInvalid(err), apierrors.IsBadRequest(err), apierrors.IsConflict(err):
		return fmt.Errorf("%w: %w", dashboard.ErrWrong, err)
	}
	return err
}

// Steer implements dashboard.Backend. The API is asked as the person, so it decides and its audit log names him.
func (s *screens) Steer(ctx context.Context, token, rollout string, wish dashboard.Wish) error {
	who, err := s.who(ctx, token)
	if err != nil {
		return err
	}
	client, err := dynamic.NewForConfig(s.as(who))
	if err != nil {
		return err
	}
	spec := map[string]any{"reason": wish.Reason}
	switch wish.Step {
	case dashboard.StepHold:
		spec["hold"] = true
	case dashboard.StepResume:
		spec["hold"] = false
		o, err := client.Resource(objects.Rollouts).Get(ctx, rollout, metav1.GetOptions{})
		if err != nil {
			return showError(err)
		}
		if to, _, _ := unstructured.NestedString(o.Object, "spec", "undo"); to != "" {
			spec["undo"] = ""
		}
	case dashboard.StepPromote:
		spec["promote"] = wish.Wave + 1
	case dashboard.StepUndo:
		spec["undo"] = wish.To
	}
	body, err := jsonOf(map[string]any{"spec": spec})
	if err != nil {
		return err
	}
	if _, err := client.Resource(objects.Rollouts).Patch(ctx, rollout, types.MergePatchType, body, metav1.PatchOptions{FieldManager: "atoll-dashboard"}); err != nil {
		return showError(err)
	}
	return nil // what handles the change wakes the rollouts and notes who did it
}

// as is a client of this process that acts as somebody.
func (s *screens) as(who user.Info) *rest.Config {
	cfg := s.p.hub.api.Loopback()
	cfg.Impersonate = rest.ImpersonationConfig{UserName: who.GetName(), Groups: who.GetGroups(), Extra: who.GetExtra(), UID: who.GetUID()}
	return cfg
}

// Changes implements dashboard.Backend.
func (s *screens) Changes(ctx context.Context, token, name string) (*dashboard.Changes, error) {
	who, err := s.who(ctx, token)
	if err != nil {
		return nil, err
	}
	rel, before := s.board.release(name)
	if rel == nil {
		return nil, dashboard.ErrNotFound
	}
	if !s.p.gate.Scope(who).Everywhere(access.View) { // who may look at all sites may see what they get
		if err := s.p.gate.May(ctx, who, "get", "sources/git", rel.Spec.Source); err != nil {
			return nil, showError(err)
		}
	}
	client := s.p.objects
	source, err := client.Source(ctx, rel.Spec.Source)
	if err != nil {
		return nil, showError(err)
	}
	out := &dashboard.Changes{Release: showRelease(rel)}
	after, err := s.p.releases.trees.Tree(ctx, source, rel.Spec.Commit)
	if err != nil {
		return nil, fmt.Errorf("open commit %s: %w", prose.ShortCommit(rel.Spec.Commit), err)
	}
	var old fs.FS
	if before != nil && before.Spec.Source == rel.Spec.Source {
		if old, err = s.p.releases.trees.Tree(ctx, source, before.Spec.Commit); err != nil {
			return nil, fmt.Errorf("open commit %s: %w", prose.ShortCommit(before.Spec.Commit), err)
		}
		out.Before = before.Name
	}
	out.Files, out.More, err = dashboard.Compare(old, after)
	return out, err
}

// sessionStore keeps sessions beside the tokens of users.
type sessionStore struct{ store *sites.Store }

const kindSession sites.Kind = "session"

func (s sessionStore) Get(ctx context.Context, name string) ([]byte, error) {
	body, err := s.store.Object(ctx, kindSession, name)
	return body, showError(err)
}

func (s sessionStore) Put(ctx context.Context, name string, body []byte) error {
	return s.store.ChangeObject(ctx, kindSession, name, func([]byte) ([]byte, error) { return body, nil })
}

func (s sessionStore) Delete(ctx context.Context, name string) error {
	return showError(s.store.DeleteObject(ctx, kindSession, name))
}

func (s sessionStore) All(ctx context.Context) ([][]byte, error) {
	return s.store.Objects(ctx, kindSession)
}
