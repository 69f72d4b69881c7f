package sitemetrics

import (
	"errors"
	"net/http"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/remedy"
)

// Targets answers Prometheus's HTTP service discovery.
type Targets struct {
	Host string // of the hub, with its port
	// APIPath returns the hub's path to a site's Kubernetes API.
	APIPath func(site string) string
}

// TargetGroup is one site in the format of Prometheus's HTTP service discovery.
type TargetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// Serve lists the query's path once for each enrolled site. A site that is away stays listed, so that its `up` is 0.
func (t Targets) Serve(w http.ResponseWriter, r *http.Request, visible []*api.Site) {
	path := r.URL.Query().Get("path")
	if !strings.HasPrefix(path, "/") {
		httpjson.WriteProblem(w, http.StatusBadRequest, remedy.Wrap(errors.New("the query names no path of the sites' API"),
			"add one, like ?path=/api/v1/namespaces/shop/services/pos:9100/proxy/metrics"))
		return
	}
	sites, ok := selected(w, r, visible)
	if !ok {
		return
	}
	groups := []TargetGroup{}
	for _, site := range sites {
		if phase := site.Status.Phase; phase == api.PhaseConnected || phase == api.PhaseAway {
			labels := labelsOf(site, "__meta_atoll_site_label_")
			labels["site"], labels["instance"] = site.Name, site.Name
			labels["__scheme__"], labels["__metrics_path__"] = "https", t.APIPath(site.Name)+path
			groups = append(groups, TargetGroup{[]string{t.Host}, labels})
		}
	}
	httpjson.Write(w, http.StatusOK, groups)
}
