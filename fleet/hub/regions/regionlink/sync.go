package regionlink

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"io"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// session remembers what the parent has been sent.
type session struct {
	id              string
	seed            maphash.Seed
	sent            map[string]sentSite
	version         int64 // of the sites, when all had been sent
	state, findings []byte
}

type sentSite struct {
	site *api.Site // spares encoding a site that has not changed
	row  uint64    // spares sending one whose row has not
}

func (l *Link) serveSync(w http.ResponseWriter, r *http.Request) {
	report, err := l.sync(r.Context(), r.Body)
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(wire.Problem{Detail: err.Error()}) // the parent asks again
		return
	}
	_ = json.NewEncoder(w).Encode(report) // after a failure the parent begins a new session
}

func (l *Link) sync(ctx context.Context, body io.Reader) (*regionapi.Report, error) {
	var request regionapi.Sync
	if err := json.NewDecoder(io.LimitReader(body, regionapi.MaxMessageBytes)).Decode(&request); err != nil {
		return nil, fmt.Errorf("read the parent's sync: %w", err)
	}
	if request.Version != regionapi.Version {
		return nil, fmt.Errorf("the parent speaks version %d of the protocol, and the region version %d: upgrade the older hub",
			request.Version, regionapi.Version)
	}
	if request.Order != nil {
		for _, steering := range request.Order.Steering {
			if steering.Rollouts == nil {
				return nil, fmt.Errorf("the parent's atoll is older than %s: upgrade its hub", wire.OldestRelease)
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := ctx.Err(); err != nil { // a later sync may have brought a newer order
		return nil, err
	}
	if request.Order != nil {
		l.cfg.Source.Obey(request.Order)
	}
	l.synced.Store(time.Now().UnixNano())
	state, err := l.cfg.Source.State(ctx)
	if err != nil {
		return nil, err
	}
	report := &regionapi.Report{Version: regionapi.Version, First: l.session == nil || l.session.id != request.Session}
	if report.First {
		l.session = &session{id: request.Session, seed: maphash.MakeSeed(), sent: map[string]sentSite{}, version: -1}
	}
	s := l.session
	encoded, err := json.Marshal(state)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(encoded, s.state) {
		report.State, s.state = state, encoded
	}
	if findings := l.cfg.Source.Findings(ctx); findings != nil && !bytes.Equal(findings, s.findings) {
		report.Findings, s.findings = findings, findings
	}
	all, version := l.cfg.Source.Sites()
	return report, s.addSites(report, all, version)
}

// addSites adds the rows that differ from those sent, and the names of deleted sites.
func (s *session) addSites(report *regionapi.Report, all []*api.Site, version int64) error {
	if version == s.version {
		return nil
	}
	for _, site := range all {
		before, known := s.sent[site.Name]
		if before.site == site {
			continue
		}
		if report.More = len(report.Rows) == regionapi.MaxRows; report.More {
			break
		}
		row, err := json.Marshal(regionapi.RowOf(site))
		if err != nil {
			return fmt.Errorf("encode site %s: %w", site.Name, err)
		}
		hash := maphash.Bytes(s.seed, row)
		if s.sent[site.Name] = (sentSite{site, hash}); !known || hash != before.row {
			report.Rows = append(report.Rows, row)
		}
	}
	if !report.More && len(s.sent) > len(all) { // every site is in sent now
		s.addGone(report, all)
	}
	if !report.More {
		s.version = version
	}
	return nil
}

func (s *session) addGone(report *regionapi.Report, all []*api.Site) {
	exists := make(map[string]bool, len(all))
	for _, site := range all {
		exists[site.Name] = true
	}
	for name := range s.sent {
		if exists[name] {
			continue
		}
		if report.More = len(report.Gone) == regionapi.MaxRows; report.More {
			return
		}
		report.Gone = append(report.Gone, name)
		delete(s.sent, name)
	}
}
