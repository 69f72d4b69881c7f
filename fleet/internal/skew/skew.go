// Package skew decides whether a ClusterVersion would make a site skip a Kubernetes minor version.
//
// The hub must decide this, because older sites install whatever binary they are assigned. The hub cannot ask that
// binary, which may be behind a URL, so the ClusterVersion states its Kubernetes in an annotation.
package skew

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/schema"
)

// Annotation holds the Kubernetes of a ClusterVersion's binaries, as "1.37". Older sites would refuse a new field.
const Annotation = "atoll.dev/kubernetes"

// Minor is 37 for Kubernetes 1.37. Zero means unknown.
type Minor int

func (m Minor) String() string { return "1." + strconv.Itoa(int(m)) }

// MinorOf parses 1.37 or v1.37.3+atoll1.
func MinorOf(version string) Minor {
	rest, ok := strings.CutPrefix(strings.TrimPrefix(version, "v"), "1.")
	if !ok {
		return 0
	}
	digits := len(rest) - len(strings.TrimLeft(rest, "0123456789"))
	n, err := strconv.ParseUint(rest[:digits], 10, 10)
	if err != nil {
		return 0
	}
	return Minor(n)
}

// Own returns the Kubernetes of this version of atoll.
var Own = sync.OnceValue(func() Minor {
	all := schema.Versions()
	return MinorOf(all[len(all)-1])
})

// Site is what a site runs. It is zero until the site has reported its Kubernetes.
type Site struct {
	Atoll          string
	Oldest, Newest Minor // among the servers, which differ during an upgrade
}

// NewSite takes the versions of the site's leading server, and the Kubernetes of its other servers.
func NewSite(atoll, kubernetes string, others []string) Site {
	leader := MinorOf(kubernetes)
	if leader == 0 {
		return Site{}
	}
	s := Site{Atoll: atoll, Oldest: leader, Newest: leader}
	for _, version := range others {
		if m := MinorOf(version); m != 0 {
			s.Oldest, s.Newest = min(s.Oldest, m), max(s.Newest, m)
		}
	}
	return s
}

// SiteOf reads a site's status.
func SiteOf(st *api.SiteStatus) Site { return NewSite(st.Agent, st.Kubernetes, OtherServers(st)) }

// OtherServers lists the Kubernetes of the servers that run another minor version than the leading one.
func OtherServers(st *api.SiteStatus) (versions []string) {
	for i := range st.Nodes {
		if n := &st.Nodes[i]; n.Role == "server" && MinorOf(n.Kubelet) != MinorOf(st.Kubernetes) {
			versions = append(versions, n.Kubelet)
		}
	}
	return versions
}

// Target is what a ClusterVersion asks for, as written.
type Target struct{ Atoll, Kubernetes string }

// TargetOf reads an object. ok is false unless it is a ClusterVersion.
func TargetOf(o wire.Manifest) (t Target, ok bool) {
	if o["kind"] != "ClusterVersion" || o["apiVersion"] != "atoll.dev/v1" {
		return Target{}, false
	}
	spec, _ := o["spec"].(map[string]any)
	metadata, _ := o["metadata"].(map[string]any)
	annotations, _ := metadata["annotations"].(map[string]any)
	t.Atoll, _ = spec["version"].(string)
	t.Kubernetes, _ = annotations[Annotation].(string)
	return t, true
}

// Fill puts a site's variables in place. A text whose variable has no value becomes empty.
func (t Target) Fill(declared map[string]wire.Variable, given map[string]any) Target {
	if !strings.Contains(t.Atoll, "${") && !strings.Contains(t.Kubernetes, "${") {
		return t
	}
	values := map[string]any{}
	for name, d := range declared {
		if value, err := wire.Typed(d.Type, cmp.Or(given[name], d.Default)); err == nil {
			values[name] = value
		}
	}
	fill := func(text string) string {
		filled, err := wire.Fill(text, values)
		if err != nil {
			return ""
		}
		return fmt.Sprint(filled)
	}
	return Target{fill(t.Atoll), fill(t.Kubernetes)}
}

// Hold returns why a site must not get the target, and the remedy. Both are empty if the step is allowed.
func (t Target) Hold(s Site) (why, remedy string) {
	to := MinorOf(t.Kubernetes)
	skip := func(from, next Minor) (string, string) {
		return fmt.Sprintf("the site would skip a Kubernetes minor version (it runs %s, and atoll %s has %s)", from, t.Atoll, to),
			fmt.Sprintf("first give the site a ClusterVersion with Kubernetes %s, in an overlay of this app (docs/fleet/upgrade.md)", next)
	}
	switch {
	case s == Site{}:
	case to == 0:
		// The hub is upgraded first, so the target may be as new as the hub.
		if t.Atoll != s.Atoll && Own() > s.Oldest+1 {
			return fmt.Sprintf("the site might skip a Kubernetes minor version (it runs %s, and atoll %s may have %s)", s.Oldest, t.Atoll, Own()),
				"state the Kubernetes of that version in the ClusterVersion's annotation " + Annotation
		}
	case to > s.Oldest+1:
		return skip(s.Oldest, s.Oldest+1)
	case to < s.Newest-1:
		return skip(s.Newest, s.Newest-1)
	}
	return "", ""
}
