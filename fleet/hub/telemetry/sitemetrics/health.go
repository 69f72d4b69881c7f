// Package sitemetrics shows Prometheus what the hub knows of each site, and lists the sites as scrape targets. It needs
// nothing on the sites and costs their uplinks nothing.
package sitemetrics

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/remedy"
)

// emit writes one sample of a site. labels alternates names and values.
type emit func(value int64, labels ...string)

type family struct {
	name, help string
	samples    func(*api.Site, emit)
}

func families() []family {
	return []family{
		{"info", "A site's phase, release, version of atoll and labels.", info},
		{"connected", "1 if the site has a session with the hub.", func(s *api.Site, emit emit) {
			emit(oneIf(s.Status.Phase == api.PhaseConnected))
		}},
		{"last_seen_timestamp_seconds", "When the hub last heard from the site.", func(s *api.Site, emit emit) {
			emitTime(emit, s.Status.LastSeen)
		}},
		{"up_to_date", "1 if the site runs the release that is assigned to it.", func(s *api.Site, emit emit) {
			emit(oneIf(s.Status.Current == s.Status.Desired))
		}},
		{"apps", "Apps by state.", func(s *api.Site, emit emit) {
			a := s.Status.Apps
			emit(int64(a.Total), "state", "all")
			emit(int64(a.Ready), "state", "ready")
			emit(int64(a.Failed), "state", "failed")
		}},
		{"node_ready", "1 if the node was ready in the site's last report.", func(s *api.Site, emit emit) {
			for _, n := range s.Status.Nodes {
				emit(oneIf(n.Ready), "node", n.Name)
			}
		}},
		{"node_encrypted", "1 if atoll encrypts the node's data; mode is tpm, peers or none.", func(s *api.Site, emit emit) {
			for _, n := range s.Status.Nodes {
				emit(oneIf(n.Encryption != ""), "node", n.Name, "mode", cmp.Or(n.Encryption, "none"))
			}
		}},
		{"node_locked", "1 if the encrypted node runs but cannot unlock its disk.", func(s *api.Site, emit emit) {
			for _, n := range s.Status.Nodes {
				if n.Encryption != "" {
					emit(oneIf(n.Locked), "node", n.Name)
				}
			}
		}},
		{"volume_healthy", "1 if the replicated volume has all its copies.", func(s *api.Site, emit emit) {
			for _, v := range volumesOf(s) {
				emit(oneIf(strings.EqualFold(v.State, "healthy")), "claim", v.Claim)
			}
		}},
		{"volume_backup_timestamp_seconds", "When the volume's last backup was made.", func(s *api.Site, emit emit) {
			for _, v := range volumesOf(s) {
				emitTime(emit, v.LastBackup, "claim", v.Claim)
			}
		}},
	}
}

func info(s *api.Site, emit emit) {
	pairs := []string{"phase", string(s.Status.Phase), "release", s.Status.Current, "version", s.Status.Agent}
	own := labelsOf(s, "label_")
	for _, name := range slices.Sorted(maps.Keys(own)) {
		pairs = append(pairs, name, own[name])
	}
	emit(1, pairs...)
}

// labelsOf returns a site's labels under names that Prometheus accepts. Of two keys with one such name the later wins.
func labelsOf(s *api.Site, prefix string) map[string]string {
	own, safe := map[string]string{}, strings.NewReplacer(".", "_", "/", "_", "-", "_")
	for _, key := range slices.Sorted(maps.Keys(s.Labels)) {
		own[prefix+safe.Replace(key)] = s.Labels[key]
	}
	return own
}

func volumesOf(s *api.Site) []api.SiteVolume {
	if s.Status.Storage == nil {
		return nil
	}
	return s.Status.Storage.Volumes
}

func emitTime(emit emit, t *metav1.Time, labels ...string) {
	if t != nil {
		emit(t.Unix(), labels...)
	}
}

func oneIf(condition bool) int64 {
	if condition {
		return 1
	}
	return 0
}

// selected applies the query's selector. It answers the request itself if the selector is invalid.
func selected(w http.ResponseWriter, r *http.Request, all []*api.Site) (_ []*api.Site, ok bool) {
	selector, err := labels.Parse(r.URL.Query().Get("selector"))
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, remedy.Wrap(fmt.Errorf("read the selector: %w", err), "write it like region=south"))
		return nil, false
	}
	return slices.DeleteFunc(slices.Clone(all), func(s *api.Site) bool { return !selector.Matches(labels.Set(s.Labels)) }), true
}

// ServeHealth writes the text exposition format. It streams, because 10,000 sites have over 100,000 series.
func ServeHealth(w http.ResponseWriter, r *http.Request, visible []*api.Site) {
	sites, ok := selected(w, r, visible)
	if !ok {
		return
	}
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	var to io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		defer func() { _ = compressed.Close() }()
		to = compressed
	}
	out := bufio.NewWriter(to)
	defer func() { _ = out.Flush() }() // Prometheus notices an answer that is cut off
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
	var line []byte
	for _, f := range families() {
		name := "atoll_site_" + f.name
		_, _ = fmt.Fprintf(out, "# HELP %s %s\n# TYPE %s gauge\n", name, f.help, name)
		for _, site := range sites {
			if site.Status.Phase == api.PhaseRevoked && f.name != "info" { // a rule on the other series would fire for ever
				continue
			}
			f.samples(site, func(value int64, labels ...string) {
				line = append(line[:0], name+`{site="`+site.Name+`"`...)
				for i := 0; i+1 < len(labels); i += 2 {
					line = append(line, ","+labels[i]+`="`+escape.Replace(strings.ToValidUTF8(labels[i+1], ""))+`"`...)
				}
				_, _ = out.Write(append(strconv.AppendInt(append(line, "} "...), value, 10), '\n'))
			})
		}
	}
}
