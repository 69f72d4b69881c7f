package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// SiteDetail is all that is shown of one site.
type SiteDetail struct {
	Name       string            `json:"name"`
	Labels     map[string]string `json:"labels"`
	Variables  map[string]any    `json:"variables,omitempty"`
	TimeZone   string            `json:"timeZone,omitempty"`
	Phase      string            `json:"phase"`
	Health     string            `json:"health"`
	Since      *time.Time        `json:"since,omitempty"`
	LastSeen   *time.Time        `json:"lastSeen,omitempty"`
	EnrolledAt *time.Time        `json:"enrolledAt,omitempty"`
	Desired    string            `json:"desired,omitempty"`
	Current    string            `json:"current,omitempty"`
	Generation int64             `json:"generation,omitempty"`
	DesiredGen int64             `json:"desiredGeneration,omitempty"`
	Message    string            `json:"message,omitempty"`
	Kubernetes string            `json:"kubernetes,omitempty"`
	Agent      string            `json:"agent,omitempty"`
	Adopted    bool              `json:"adopted,omitempty"`
	Node       string            `json:"node,omitempty"`
	Servers    int               `json:"servers,omitempty"`
	Pin        string            `json:"pin,omitempty"`
	Suspend    bool              `json:"suspend,omitempty"`
	Uplink     string            `json:"uplink,omitempty"`
	Nodes      []Node            `json:"nodes,omitempty"`
	Apps       []SiteApp         `json:"apps"`
	Why        string            `json:"why,omitempty"`
	Trade      Trade             `json:"trade"`
	Verdict    Verdict           `json:"verdict,omitzero"` // decides Trade if the site has sent one
	// Reach tells that the site's own API can be asked through the hub.
	Reach bool `json:"reach,omitempty"`
	// Hold describes the site's own hold, and Windows its windows and freezes.
	Hold    string   `json:"hold,omitempty"`
	Windows []string `json:"windows,omitempty"`

	Images []AppImages `json:"images,omitempty"`

	Storage *Storage `json:"storage,omitempty"`
	Devices *Devices `json:"devices,omitempty"`
	// Recovery describes the site's part in a restore or failover. Stopped is set while its apps are not to run there.
	Recovery string `json:"recovery,omitempty"`
	Stopped  bool   `json:"stopped,omitempty"`
	// Namespaces are set if the viewer sees the site only through teams: those of the teams.
	Namespaces []string `json:"namespaces,omitempty"`
	// Simulated is set for a site that runs no Kubernetes.
	Simulated bool `json:"simulated,omitempty"`
}

// AppImages are the images of an app at a site.
type AppImages struct {
	App      string   `json:"app"`
	Running  []string `json:"running,omitempty"`
	Assigned []string `json:"assigned,omitempty"`
}

// Node is a box of a site.
type Node struct {
	Name       string     `json:"name"`
	Ready      bool       `json:"ready"`
	Role       string     `json:"role,omitempty"`
	Since      *time.Time `json:"since,omitempty"`
	CPU        string     `json:"cpu,omitempty"`
	Memory     string     `json:"memory,omitempty"`
	UsedCPU    string     `json:"usedCPU,omitempty"`
	UsedMemory string     `json:"usedMemory,omitempty"`
	Pods       int        `json:"pods,omitempty"`
	Version    string     `json:"version,omitempty"`    // of atoll
	Encryption string     `json:"encryption,omitempty"` // tpm or peers
	Locked     bool       `json:"locked,omitempty"`
}

// SiteApp is an app of a site: what it is to run and what it does run.
type SiteApp struct {
	Name    string     `json:"name"`
	State   string     `json:"state"`
	Text    string     `json:"text,omitempty"`
	Wanted  string     `json:"wanted,omitempty"`  // digest
	Actual  string     `json:"actual,omitempty"`  // digest
	Desired string     `json:"desired,omitempty"` // digest that the hub has told the site
	Objects int        `json:"objects,omitempty"`
	Since   *time.Time `json:"since,omitempty"`
	Why     string     `json:"why,omitempty"`
	// Stage is staging or staged while the site has not activated Wanted. Running is then the state of what it runs.
	Stage   string `json:"stage,omitempty"`
	Running string `json:"running,omitempty"`
}

// States of an app at a site that mean that it works.
const (
	appHealthy  = "healthy"
	appDegraded = "degraded"
	appFailed   = "failed"
	// appBack runs its last good version and works, but not what it was told.
	appBack = "rolledBack"
	// appHeld is applied; a guard keeps what it was to remove.
	appHeld = "held"
)

// Trade answers what a shop keeper would ask: can this shop trade?
type Trade struct {
	Answer  string `json:"answer"` // yes, risk, partly, no, unknown
	Because string `json:"because"`
}

// CanTrade answers from what is known of a site; what is known of one that cannot be reached is from its last word.
func CanTrade(s *SiteDetail, now time.Time) Trade {
	switch s.Phase {
	case phaseConnected, phaseAway:
	case phaseUnknown:
		return Trade{"unknown", "The site's region does not reach this hub. The region's own dashboard shows the site."}
	case phaseRevoked:
		return Trade{"unknown", "This site is revoked. Its apps keep running, but the hub cannot see them."}
	default:
		return Trade{"no", "The site has never connected."}
	}
	if s.Stopped {
		return Trade{"no", "Not on its own nodes: " + s.Recovery + "."}
	}
	if v := s.Verdict; v.Answer != "" {
		return Trade{v.Answer, upper(cmp.Or(v.Text, "the site gives no cause")) + "."}
	}
	trade := judge(s)
	if s.Phase == phaseConnected {
		return trade
	}
	when := "a while"
	if s.Since != nil {
		when = Span(now.Sub(*s.Since))
	}
	return Trade{"unknown", fmt.Sprintf("No report for %s; the site keeps running without its uplink. Last report: %s", when, lower(trade.Because))}
}

func judge(s *SiteDetail) Trade {
	down := 0
	for i := range s.Nodes {
		if !s.Nodes[i].Ready {
			down++
		}
	}
	var bad, back, busy, first []string
	for i := range s.Apps {
		a := &s.Apps[i]
		switch {
		case a.State == appHealthy || a.State == appHeld:
		case cmp.Or(a.Running, a.State) == appDegraded || cmp.Or(a.Running, a.State) == appFailed:
			bad = append(bad, a.Name)
		case a.State == appBack:
			back = append(back, a.Name)
		case s.isFirst(a):
			first = append(first, a.Name)
		default:
			busy = append(busy, a.Name)
		}
	}
	boxes := ""
	if len(s.Nodes) > 0 {
		boxes = fmt.Sprintf("%d of %s up", len(s.Nodes)-down, plural(len(s.Nodes), "node")) + ", "
	}
	say := func(answer, format string, args ...any) Trade {
		return Trade{answer, upper(boxes + fmt.Sprintf(format, args...))}
	}
	switch {
	case len(s.Nodes) > 0 && down == len(s.Nodes):
		return Trade{"no", "No node of the site is up."}
	case len(s.Apps) == 0:
		return say("unknown", "the site has no apps to run and sends no verdict.")
	case len(first) == len(s.Apps):
		return say("no", "no app has run here yet, %s on the way: %s.", plural(len(first), "app"), list(first))
	case len(bad)+len(first) == len(s.Apps):
		return say("no", "no app is healthy.")
	case len(s.Storage.unavailable()) > 0:
		return say("partly", "but these volumes take no writes: %s.", list(s.Storage.unavailable()))
	case len(bad) > 0:
		return say("partly", "%s unhealthy: %s.", plural(len(bad), "app"), list(bad))
	case len(first) > 0 && s.Current == "":
		return say("partly", "%s never ran here and %s on the way: %s.", plural(len(first), "app"), are(len(first)), list(first))
	case len(busy)+len(first) > 0:
		busy = append(busy, first...)
		return say("yes", "no app is failing, %s on the way: %s.", plural(len(busy), "app"), list(busy))
	case len(back) > 0:
		return say("yes", "no app is failing, %s rolled back: %s.", plural(len(back), "app"), list(back))
	case down > 0:
		return say("yes", "all apps are healthy.")
	}
	return say("yes", "%s", allHealthy(len(s.Apps)))
}

// isFirst tells whether an app that is on the way has never run at the site, so that nothing serves meanwhile: it was never applied, or the site never
// had a release in full.
func (s *SiteDetail) isFirst(a *SiteApp) bool {
	return a.Actual == "" || s.Current == ""
}

func allHealthy(apps int) string {
	if apps == 1 {
		return "its one app is healthy."
	}
	return fmt.Sprintf("all %d apps are healthy.", apps)
}

// list names a few.
func list(names []string) string {
	const most = 4
	if len(names) > most {
		return strings.Join(names[:most], ", ") + fmt.Sprintf(" and %d more", len(names)-most)
	}
	return strings.Join(names, ", ")
}

func upper(s string) string { return strings.ToUpper(s[:1]) + s[1:] }
func lower(s string) string { return strings.ToLower(s[:1]) + s[1:] }

// AppDetail is where an app is.
type AppDetail struct {
	App
	Path     string    `json:"path,omitempty"`
	Source   string    `json:"source,omitempty"`
	Problems []Problem `json:"problems,omitempty"`
	// Versions are bundles that sites run, most sites first.
	Versions []Version `json:"versions"`
	// Sites have the app; the columns are as long as it.
	Sites   []string `json:"sites"`
	Version []int    `json:"version"` // index into Versions; -1 is none yet
	State   Column   `json:"state"`
	Text    Column   `json:"text"`
	// ImagesAt has the images of all sites, by site. Where shows those of the viewer's sites in Versions.
	ImagesAt map[string][]string `json:"-"`
}

// Problem is a message of sites.
type Problem struct {
	Message string `json:"message"`
	Sites   int    `json:"sites"`
	Example string `json:"example,omitempty"`
}

// Version is a rendering of an app that sites run.
type Version struct {
	Bundle   string         `json:"bundle"`
	Releases []string       `json:"releases"` // that contain it, newest first
	Sites    int            `json:"sites"`
	States   map[string]int `json:"states"`
	Images   []string       `json:"images,omitempty"`
}

// AppAt is an app's state at one site.
type AppAt struct {
	Site, Bundle, State, Text string
}

// Where fills in which version is where. It keeps the sites that the viewer sees.
func (f *Fleet) Where(d *AppDetail, v *Viewer, at []AppAt) {
	f.mu.Lock()
	releases := f.releases
	visible := at[:0:0]
	for _, a := range at {
		if r := f.rows[a.Site]; r != nil && v.sees(r.site.Labels) {
			visible = append(visible, a)
		}
	}
	f.mu.Unlock()
	d.Versions, d.Sites, d.Version = []Version{}, []string{}, []int{}
	d.Total, d.Ready, d.Failed, d.Pending = len(visible), 0, 0, 0
	d.count(visible)
	order := newOrder(visible)
	images := map[string][]string{} // by bundle; variables can make them differ between its sites
	for _, a := range visible {
		images[a.Bundle] = append(images[a.Bundle], d.ImagesAt[a.Site]...)
	}
	for _, bundle := range order.bundles {
		version := Version{Bundle: bundle, Releases: []string{}, States: order.states[bundle], Sites: order.sites[bundle]}
		for i := range releases {
			for _, digest := range releases[i].Apps[d.Name] {
				if digest == bundle {
					version.Releases = append(version.Releases, releases[i].Name)
				}
			}
		}
		newestFirst(version.Releases)
		slices.Sort(images[bundle])
		version.Images = slices.Compact(images[bundle])
		d.Versions = append(d.Versions, version)
	}
	state, text := newColumn(len(visible)), newColumn(len(visible))
	for _, a := range visible {
		d.Sites = append(d.Sites, a.Site)
		d.Version = append(d.Version, order.index(a.Bundle))
		state.add(a.State)
		text.add(a.Text)
	}
	d.State, d.Text, d.Problems = state.done(), text.done(), problemsOf(visible)
}

// mostProblems is how many messages about an app are shown apart.
const mostProblems = 5

// problemsOf counts what sites say that are not well, what most say first.
func problemsOf(at []AppAt) []Problem {
	found := map[string]*Problem{}
	for _, a := range at {
		if a.Text == "" || a.State == appHealthy {
			continue
		}
		if found[a.Text] == nil {
			found[a.Text] = &Problem{Message: a.Text, Example: a.Site}
		}
		found[a.Text].Sites++
	}
	all := make([]Problem, 0, len(found))
	for _, p := range found {
		all = append(all, *p)
	}
	slices.SortFunc(all, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(b.Sites, a.Sites), cmp.Compare(a.Message, b.Message))
	})
	return all[:min(mostProblems, len(all))]
}

func (d *AppDetail) count(at []AppAt) {
	for _, a := range at {
		switch a.State {
		case appHealthy:
			d.Ready++
		case appDegraded, appFailed, appBack:
			d.Failed++
		default:
			d.Pending++
		}
	}
}
