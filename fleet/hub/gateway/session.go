package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/contract/appcert"
)

// sessionChanged records that a site has connected or disconnected.
func (g *Gateway) sessionChanged(site string, online bool, hello wire.Hello) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second) // the session's context may already be cancelled
	defer cancel()
	var err error
	if online {
		err = g.cfg.Sites.Connected(ctx, site, g.cfg.HubID, hello)
	} else {
		err = g.cfg.Sites.Disconnected(ctx, site, g.cfg.HubID)
	}
	g.notifier.sessionChanged(site, online, err)
	if err != nil {
		g.cfg.Log.Warn("a site's session is not noted", "site", site, "online", online, "err", err)
	}
}

// sessionHandler serves one authenticated site. It is not a ServeMux, which would cost kilobytes per site.
func (g *Gateway) sessionHandler(site string, _ wire.Hello) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch route := r.Method + " " + r.URL.Path; {
		case route == "POST "+wire.PathHello:
			g.hello(w, r, site)
		case route == "GET "+wire.PathDesired:
			g.desired(w, r, site)
		case route == "POST "+wire.PathReport:
			g.report(w, r, site)
		case route == "POST "+wire.PathParcel:
			g.batches.ServeHTTP(w, r)
		case g.cfg.Images != nil && strings.HasPrefix(r.URL.Path, wire.PathBlobs+"images/"):
			g.cfg.Images(w, r, site)
		case g.cfg.Backups != nil && strings.HasPrefix(r.URL.Path, wire.PathBackups):
			g.cfg.Backups(w, r, site)
		case g.cfg.Recovery != nil && strings.HasPrefix(r.URL.Path, wire.PathRecovery):
			g.cfg.Recovery(w, r, site)
		case g.cfg.Telemetry != nil && route == "POST "+wire.PathTelemetry:
			g.cfg.Telemetry(w, r, site)
		case g.cfg.Intermediate != nil && route == "POST "+appcert.Path:
			g.cfg.Intermediate(w, r, site)
		case g.cfg.Streams != nil && strings.HasPrefix(r.URL.Path, wire.PathStreams):
			g.cfg.Streams(w, r, site)
		case strings.HasPrefix(r.URL.Path, wire.PathBlobs):
			g.serveBlob(w, r)
		default:
			http.NotFound(w, r)
		}
	})
}

func (g *Gateway) hello(w http.ResponseWriter, r *http.Request, site string) {
	var hello wire.Hello
	if err := wire.Decode(r.Body, wire.MaxHello, &hello); err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read the hello: %w", err))
		return
	}
	defer g.notifier.track(site)()
	ctx := r.Context()
	document, err := g.compose(ctx, site, func(state sites.State, in *workspace) (any, error) {
		if !g.isRecorded(&state.Site.Status, hello) {
			return nil, errNotRecorded
		}
		return g.welcome(ctx, state, hello, in), nil
	})
	if errors.Is(err, errNotRecorded) {
		// The state is read again, because this may take the assignment of a rebuilt site back.
		if err = g.cfg.Sites.Connected(ctx, site, g.cfg.HubID, hello); err == nil {
			document, err = g.compose(ctx, site, func(state sites.State, in *workspace) (any, error) {
				return g.welcome(ctx, state, hello, in), nil
			})
		}
	}
	g.writeDocument(w, site, document, err)
}

var errNotRecorded = errors.New("the site's row lacks what its hello says")

// isRecorded reports whether a site's status agrees with its hello. The status says away if other replicas took this one
// for dead, or if the database failed when the site connected.
func (g *Gateway) isRecorded(st *api.SiteStatus, hello wire.Hello) bool {
	return st.Phase == api.PhaseConnected && st.Hub == g.cfg.HubID && st.Node == hello.Node && st.Generation == hello.Generation &&
		st.Agent == hello.Versions.Atoll && st.Capability == hello.Versions.Capability && st.Adopted == hello.Versions.Adopted &&
		st.Kubernetes == hello.Versions.Kubernetes
}

func (g *Gateway) welcome(ctx context.Context, state sites.State, hello wire.Hello, in *workspace) wire.Welcome {
	row := state.Site
	in.reported = state.AppendApps(in.reported[:0])
	// After the hub is restored from a backup, a site may have a newer generation. It accepts nothing older, so it has
	// nothing to fetch until the next release.
	welcome := wire.Welcome{
		Generation: max(row.Status.DesiredGeneration, hello.Generation), BytesPerSecond: row.Spec.Network.BytesPerSecond,
		Report: hello.States != wire.StatesHash(in.reported), Time: time.Now().UTC().Truncate(time.Second),
		// Count all sites, or the first to reconnect after a restart would be told that the fleet is small.
		ReconnectOver: 1 + g.cfg.Sites.CountRemembered()/reconnectPerSecond,
		Orders:        row.Status.HasOrders(hello.Generation),
		Kept:          true,
		HostUpdate:    hostorder.Order(row.Status.HostUpdate),
	}
	in.reported = slices.DeleteFunc(in.reported, wire.AppStatus.Kept) // a patch is made from the apps of a release
	if hello.Patches && !row.Status.Outdated() && !welcome.Report && welcome.Generation != hello.Generation && len(in.reported) > 0 {
		var err error
		if welcome.Patch, err = g.patch(ctx, state, in); err != nil {
			g.cfg.Log.Debug("a site gets no patch, and fetches its release", "site", row.Name, "err", err)
		}
	}
	return welcome
}

// seal adds a site's secrets to its desired state and signs the result.
func (g *Gateway) seal(ctx context.Context, state sites.State, d *wire.Desired, in *workspace) (wire.Envelope, error) {
	if err := g.sealSecrets(ctx, state, d, in); err != nil {
		return wire.Envelope{}, err
	}
	return wire.SealDesiredWith(&in.signed, d, g.cfg.SigningKeys.Current())
}

func (g *Gateway) desired(w http.ResponseWriter, r *http.Request, site string) {
	defer g.notifier.track(site)()
	document, err := g.composeDesired(r.Context(), w, site, r.URL.RawQuery == wire.QueryJoinedSecrets)
	g.writeDocument(w, site, document, err)
}

// composeDesired lets only a few sites through at once. Each may have all its secrets sealed, and holds them until they
// are stored. Without the limit hundreds would wait for that commit, and hellos would find no free workspace.
func (g *Gateway) composeDesired(ctx context.Context, w http.ResponseWriter, site string, joinSecrets bool) ([]byte, error) {
	if err := g.fetches.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer g.fetches.Release(1)
	return g.compose(ctx, site, func(state sites.State, in *workspace) (any, error) {
		d, err := g.deliverable(ctx, state)
		if err != nil {
			return nil, err
		}
		seal := g.seal
		if joinSecrets {
			seal = g.sealJoined
		}
		env, err := seal(ctx, state, d, in)
		return channel.EnvelopeFor(w, env), err
	})
}

func (g *Gateway) writeDocument(w http.ResponseWriter, site string, document []byte, err error) {
	if err != nil {
		g.writeSiteError(w, site, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(document) // the site asks again
}

func (g *Gateway) report(w http.ResponseWriter, r *http.Request, site string) {
	report, err := readReport(r)
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read the report: %w", err))
		return
	}
	defer g.notifier.track(site)()
	if report.History != nil {
		err = g.cfg.Attribute(r.Context(), site, report.History)
	}
	if err != nil {
		g.writeSiteError(w, site, err)
		return
	}
	hash, err := g.cfg.Sites.Report(r.Context(), site, report)
	if err == nil {
		err = g.auditRetired(r.Context(), site, report.Retired)
	}
	if err != nil {
		g.writeSiteError(w, site, err)
		return
	}
	g.cfg.Events.Reported(site)
	g.reports.Add(1)
	httpjson.Write(w, http.StatusOK, wire.Received{All: hash != report.States && !report.All})
}

// serveBlob serves a bundle or an atoll binary by digest.
func (g *Gateway) serveBlob(w http.ResponseWriter, r *http.Request) {
	digest := wire.Digest(path.Base(r.URL.Path))
	if _, err := g.cfg.Blobs.Stat(digest); errors.Is(err, content.ErrNotFound) {
		if file, ok := g.cfg.Binary(digest.Hex()); ok {
			w.Header().Set("Content-Type", "application/octet-stream")
			http.ServeFile(w, r, file)
			return
		}
	}
	g.blobs.ServeHTTP(w, r)
}

func (g *Gateway) writeSiteError(w http.ResponseWriter, site string, err error) {
	if errors.Is(err, sites.ErrNotFound) {
		httpjson.WriteProblem(w, http.StatusNotFound, errors.New("nothing is known yet of what this site is to run"))
		return
	}
	if errors.Is(err, errStaleAssignment) {
		httpjson.WriteProblem(w, http.StatusServiceUnavailable, err)
		return
	}
	g.cfg.Log.Warn("a site's request failed", "site", site, "err", err)
	httpjson.WriteProblem(w, http.StatusInternalServerError, errors.New("the hub cannot answer now"))
}
