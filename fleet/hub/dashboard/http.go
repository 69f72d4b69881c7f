package dashboard

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// mostBody bounds what a browser sends.
const mostBody = 16 << 10

// viewing is a request of somebody who is signed in.
type viewing struct {
	*http.Request
	viewer *Viewer
	token  string
}

// withSession wraps a handler that needs a session.
func (d *Dashboard) withSession(next func(w http.ResponseWriter, r viewing)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := d.whoIs(r)
		if err != nil {
			d.fail(w, err)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		next(w, v)
	}
}

func (d *Dashboard) whoIs(r *http.Request) (viewing, error) {
	token, err := d.cfg.Sessions.Token(r, false)
	if err != nil {
		return viewing{}, err
	}
	viewer, err := d.cfg.Backend.Check(r.Context(), token)
	return viewing{r, viewer, token}, err
}

func (d *Dashboard) fail(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	switch {
	case errors.Is(err, ErrNobody):
		status = http.StatusUnauthorized
	case errors.Is(err, ErrForbidden):
		status = http.StatusForbidden
	case errors.Is(err, ErrNotFound):
		status = http.StatusNotFound
	case errors.Is(err, ErrWrong):
		status = http.StatusUnprocessableEntity
	case errors.Is(err, context.Canceled):
		return // nobody is there any more
	default:
		d.cfg.Log.Warn("the dashboard cannot answer", "err", err)
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(wire.Problem{Status: status, Detail: err.Error(), Remedy: remedy.Of(err)})
}

func answer(w http.ResponseWriter, r *http.Request, v any) {
	data, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	send(w, r, "application/json", data, nil)
}

// smallest is what is worth packing.
const smallest = 1 << 10

// send writes an answer, packed when the browser takes that. packed is the packed form when there is one already.
func send(w http.ResponseWriter, r *http.Request, kind string, data, packed []byte) {
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Vary", "Accept-Encoding")
	if len(data) >= smallest && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		if packed == nil {
			packed = pack(data)
		}
		w.Header().Set("Content-Encoding", "gzip")
		data = packed
	}
	_, _ = w.Write(data)
}

func pack(data []byte) []byte {
	var b strings.Builder
	z, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is right
	_, _ = z.Write(data)
	_ = z.Close() // nor does a Builder fail
	return []byte(b.String())
}

func readJSON(r *http.Request, into any) error {
	data, err := io.ReadAll(io.LimitReader(r.Body, mostBody+1))
	if err == nil && len(data) > mostBody {
		err = errors.New("too long")
	}
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil {
		return errors.Join(ErrWrong, err)
	}
	return nil
}

// login starts a session. There is none yet that another page could misuse, but a page must not sign somebody in as somebody else.
func (d *Dashboard) login(w http.ResponseWriter, r *http.Request) {
	var in struct{ Token string }
	err := sameOrigin(r)
	if err == nil {
		err = readJSON(r, &in)
	}
	if err != nil {
		d.fail(w, err)
		return
	}
	d.beginSession(w, r, strings.TrimSpace(in.Token))
}

// beginSession checks a token and answers with a session for it.
func (d *Dashboard) beginSession(w http.ResponseWriter, r *http.Request, token string) {
	viewer, err := d.cfg.Backend.Check(r.Context(), token)
	if err != nil {
		d.fail(w, err)
		return
	}
	// Who signs in anew does not leave the old session behind.
	if err := d.endSession(discard{}, r); err != nil {
		d.fail(w, err)
		return
	}
	csrf, err := d.cfg.Sessions.Begin(r.Context(), w, token)
	if err != nil {
		d.fail(w, err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	answer(w, r, d.me(viewer, csrf))
}

// discard takes the headers of an answer that is made anew.
type discard struct{}

func (discard) Header() http.Header         { return http.Header{} }
func (discard) Write(b []byte) (int, error) { return len(b), nil }
func (discard) WriteHeader(int)             {}

// logout works without a session too: then only the cookie goes.
func (d *Dashboard) logout(w http.ResponseWriter, r *http.Request) {
	if err := sameOrigin(r); err != nil {
		d.fail(w, err)
		return
	}
	if err := d.endSession(w, r); err != nil {
		d.fail(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// Me is who is signed in.
type Me struct {
	Name    string `json:"name"`
	Role    string `json:"role"`
	Part    bool   `json:"part,omitempty"`
	Steers  bool   `json:"steers,omitempty"`
	CSRF    string `json:"csrf"`
	Version string `json:"version,omitempty"`
	Enrols  bool   `json:"enrols,omitempty"`
	// Teams and TeamOnly are Names and Only of the viewer's TeamView.
	Teams    string `json:"teams,omitempty"`
	TeamOnly bool   `json:"teamOnly,omitempty"`
	Limited  bool   `json:"limited,omitempty"`
}

func (d *Dashboard) me(v *Viewer, csrf string) Me {
	me := Me{Name: v.Name, Role: v.Role, Part: v.Sees != nil, Steers: v.Steers, CSRF: csrf, Version: d.cfg.Version, Enrols: v.Enrols, Limited: v.Limited}
	if v.Team != nil {
		me.Teams, me.TeamOnly = v.Team.Names, v.Team.Only
	}
	return me
}

// session tells who is signed in. Nobody is an answer too, not an error: it is the first question of every browser.
func (d *Dashboard) session(w http.ResponseWriter, r *http.Request) {
	v, err := d.whoIs(r)
	if errors.Is(err, ErrNobody) {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	c, missing := r.Cookie(CookieName)
	if err := errors.Join(err, missing); err != nil {
		d.fail(w, err)
		return
	}
	if err := d.cfg.Sessions.Extend(w, r); err != nil {
		d.cfg.Log.Warn("a session in use ends at its time", "err", err)
	}
	w.Header().Set("Cache-Control", "no-store")
	answer(w, r, d.me(v.viewer, csrfOf(c.Value)))
}

// feedCache holds the feed of those who see everything, who are the most.
type feedCache struct {
	mu           sync.Mutex
	seq          int64
	data, packed []byte // never changed, only replaced: they are sent without mu
}

// board is what the first event is as well: most pages can be drawn with it, while the sites are on their way.
func (d *Dashboard) board(w http.ResponseWriter, r viewing) {
	answer(w, r.Request, d.cfg.Fleet.Board(r.viewer))
}

func (d *Dashboard) sites(w http.ResponseWriter, r viewing) {
	if r.viewer.Sees != nil {
		answer(w, r.Request, d.cfg.Fleet.Columns(r.viewer))
		return
	}
	data, packed, err := d.feed(r.viewer)
	if err != nil {
		d.fail(w, err)
		return
	}
	send(w, r.Request, "application/json", data, packed)
}

// feed returns the whole fleet as it is now. It is made once for all who ask at the same time, and sent by each for himself: a browser on
// a slow line keeps nobody waiting.
func (d *Dashboard) feed(v *Viewer) (data, packed []byte, err error) {
	c := &d.feeds
	c.mu.Lock()
	defer c.mu.Unlock()
	if seq, _ := d.cfg.Fleet.position(); c.data == nil || c.seq != seq {
		columns := d.cfg.Fleet.Columns(v)
		data, err := json.Marshal(columns)
		if err != nil {
			return nil, nil, err
		}
		c.seq, c.data, c.packed = columns.Seq, data, pack(data)
	}
	return c.data, c.packed, nil
}

// visible refuses what a viewer may not know of with the same words as what is not there.
func (d *Dashboard) visible(r viewing, site string) error {
	labels, ok := d.cfg.Fleet.labelsOf(site)
	if !ok || !r.viewer.sees(labels) {
		return ErrNotFound
	}
	return nil
}

func (d *Dashboard) site(w http.ResponseWriter, r viewing) {
	name := r.PathValue("name")
	err := d.visible(r, name)
	var s *SiteDetail
	if err == nil {
		s, err = d.cfg.Backend.Site(r.Context(), name)
	}
	if err != nil {
		d.fail(w, err)
		return
	}
	now := d.cfg.Fleet.now()
	d.cfg.Fleet.mu.Lock()
	if row := d.cfg.Fleet.rows[name]; row != nil {
		s.Health = row.health.String()
	}
	d.cfg.Fleet.mu.Unlock()
	if len(s.Namespaces) > 0 {
		s.Trade = Trade{answerUnknown, "Only the platform team sees whether a site can trade."}
	} else if s.Trade = CanTrade(s, now); s.Trade.Answer == "yes" && s.Verdict.Answer == "" { // healthy apps prove no sale
		s.Trade = Trade{"unknown", "The site sends no verdict. " + s.Trade.Because}
	}
	answer(w, r.Request, s)
}

func (d *Dashboard) app(w http.ResponseWriter, r viewing) {
	a, at, err := d.cfg.Backend.App(r.Context(), r.PathValue("name"))
	if err != nil {
		d.fail(w, err)
		return
	}
	d.cfg.Fleet.markOffline(at)
	d.cfg.Fleet.Where(a, r.viewer, at)
	answer(w, r.Request, a)
}

// markOffline replaces the good news in the last reports of offline sites, which may no longer be true.
func (f *Fleet) markOffline(at []AppAt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range at {
		r := f.rows[at[i].Site]
		if at[i].State == appHealthy && r != nil && (r.site.Phase == phaseAway || r.site.Phase == phaseUnknown) {
			at[i].State, at[i].Text = "offline", ""
		}
	}
}

func (d *Dashboard) changes(w http.ResponseWriter, r viewing) {
	c, err := d.cfg.Backend.Changes(r.Context(), r.token, r.PathValue("name"))
	if err != nil {
		d.fail(w, err)
		return
	}
	answer(w, r.Request, c)
}

func (d *Dashboard) steer(w http.ResponseWriter, r viewing) {
	var wish Wish
	err := readJSON(r.Request, &wish)
	if err == nil {
		wish.Reason = wire.OneLine(wish.Reason)
		err = wish.Check()
	}
	if err == nil {
		err = d.cfg.Backend.Steer(r.Context(), r.token, r.PathValue("name"), wish)
	}
	if err != nil {
		d.fail(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
