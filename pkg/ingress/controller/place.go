package controller

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/owner"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/ingress/certs"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// placement is where one frontend is served.
type placement struct {
	source.Frontend
	// conflict says why the frontend does not have its ports on the nodes. It is then served behind its fallback Service.
	conflict string
	fallback *corev1.Service // nil until the leader has created it
}

func fallbackName(frontend string) types.NamespacedName {
	sum := sha256.Sum256([]byte(frontend))
	return types.NamespacedName{Namespace: certs.Namespace, Name: fmt.Sprintf("frontend-%x", sum[:8])}
}

// place gives each frontend all of its ports or none. A fallback Service records that a frontend has lost before. Such
// frontends choose last, so that one in use does not lose its ports to an older one. Teams choose after the platform.
func place(frontends []source.Frontend, c *cluster) (placements []placement) {
	for _, f := range frontends {
		if len(f.Listeners) > 0 {
			placements = append(placements, placement{Frontend: f, fallback: c.services[fallbackName(f.Name)]})
		}
	}
	waits := func(p placement) int {
		if p.fallback != nil {
			return 1
		}
		return 0
	}
	slices.SortFunc(placements, func(a, b placement) int {
		return cmp.Or(owner.PlatformFirst(a.OfTeams, b.OfTeams), cmp.Compare(waits(a), waits(b)),
			a.Created.Compare(b.Created), cmp.Compare(a.Name, b.Name))
	})
	taken := map[uint16]string{}
	for i := range placements {
		p := &placements[i]
		for _, l := range p.Listeners {
			user := cmp.Or(c.reserved[l.Port], c.serviceOn(l.Port, p.OfTeams), taken[l.Port])
			if l.Port >= firstLocalPort && l.Port <= lastLocalPort {
				user = "the ingress proxy"
			}
			if user != "" && p.conflict == "" {
				p.conflict = fmt.Sprintf("port %d of the nodes is used by %s; move one of the two to another port, or delete it", l.Port, user)
			}
		}
		if p.conflict == "" {
			for _, l := range p.Listeners {
				taken[l.Port] = p.Name
			}
		}
	}
	return placements
}

// localPort returns the port on the nodes for a port of the frontend, or zero if the leader has not assigned one yet.
func (p placement) localPort(public uint16) uint16 {
	if p.conflict == "" {
		return public
	}
	return targetPort(p.fallback, public)
}

func (p placement) listenerName(public uint16) string {
	return fmt.Sprintf("port %d of %s", public, p.Name)
}

func (p placement) localPorts() (ports []uint16) {
	for _, l := range p.Listeners {
		ports = append(ports, p.localPort(l.Port))
	}
	return ports
}

// tableFor returns a node's route table. A pod with a host port wins on its node, because its rules would catch the
// connections anyway.
func tableFor(node string, placements []placement, c *cluster) (table route.Table, problems []error) {
	used := map[uint16]bool{0: true}
	for _, p := range placements {
		if problem := c.hostPortProblem(node, p); problem != nil {
			problems = append(problems, problem)
			continue
		}
		for _, l := range p.Listeners {
			l.Name, l.PublicPort, l.Port = p.listenerName(l.Port), l.Port, p.localPort(l.Port)
			if !used[l.Port] {
				used[l.Port], table.Listeners = true, append(table.Listeners, l)
			}
		}
	}
	slices.SortFunc(table.Listeners, func(a, b route.Listener) int { return cmp.Compare(a.Port, b.Port) })
	return table, problems
}

func (c *cluster) hostPortProblem(node string, p placement) error {
	for _, port := range p.localPorts() {
		if pod := c.podPorts[port][node]; pod != "" {
			return remedy.Wrap(fmt.Errorf("node %s does not serve %s: %s uses host port %d", node, p.Name, pod, port), "give that pod another host port")
		}
	}
	return nil
}
