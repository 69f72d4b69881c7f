package provision

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

// machine is a row of the file and what has become of it.
type machine struct {
	inventory.Machine
	site  *site
	facts facts
	state State // empty until the machine's result is known
	err   error // the cause of Failed or Waiting
	// installed is set once the installer has succeeded in this run.
	installed bool
	postponed bool // to the second pass
}

func (m *machine) fail(err error) { m.state, m.err = Failed, err }

func (m *machine) isMember() bool { return m.facts.member != "" }

// nodeName returns the name that the node has or will have.
func (m *machine) nodeName() string {
	if m.isMember() {
		return m.facts.node
	}
	return cmp.Or(m.Node, m.facts.node)
}

// site is the machines that the file lists for one site.
type site struct {
	name     string
	machines []*machine
	atHub    *api.Site // nil if the hub does not know the site

	token, agentToken sitetoken.Token
}

func (s *site) enrolled() bool {
	return s.atHub != nil && (s.atHub.Status.Phase == api.PhaseConnected || s.atHub.Status.Phase == api.PhaseAway)
}

// node returns a node as the site last reported it, or nil.
func (s *site) node(name string) *api.SiteNode {
	if s.atHub == nil {
		return nil
	}
	nodes := s.atHub.Status.Nodes
	if i := slices.IndexFunc(nodes, func(n api.SiteNode) bool { return n.Name == name }); i >= 0 {
		return &nodes[i]
	}
	return nil
}

// ready ignores the last report of a site that is offline.
func (s *site) ready(m *machine) bool {
	n := s.node(m.nodeName())
	return n != nil && n.Ready && s.atHub.Status.Phase == api.PhaseConnected
}

// open returns the machines without a result.
func (s *site) open() []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m.state != "" })
}

// toInstall returns the open machines that have joined no cluster. The installer is idempotent, so a machine on which
// an earlier run was interrupted is treated like a blank one.
func (s *site) toInstall() []*machine { return slices.DeleteFunc(s.open(), (*machine).isMember) }

func countServers(machines []*machine) int {
	n := 0
	for _, m := range machines {
		if m.Role == inventory.Server {
			n++
		}
	}
	return n
}

// checkAtHub returns why no machine of the site can be installed, judging by the file and the hub alone.
func (s *site) checkAtHub(mustExist, tokenGiven bool) error {
	servers := countServers(s.machines)
	switch {
	case s.atHub == nil && mustExist:
		return remedy.Wrap(fmt.Errorf("site %s is not declared, and the file gives it labels, variables or a time zone", s.name),
			"run `atoll fleet site import` with this file, commit and push")
	case s.atHub != nil && s.atHub.Status.Phase == api.PhaseRevoked:
		return remedy.Wrap(fmt.Errorf("site %s is revoked", s.name), "remove its rows; to rebuild the site, see `atoll fleet site restore --help`")
	case !s.enrolled() && slices.ContainsFunc(s.machines, func(m *machine) bool { return m.Role == inventory.Server && m.ViaSite() == s.name }):
		return remedy.Wrap(fmt.Errorf("site %s has not enrolled, so its own servers cannot be reached through it", s.name),
			"reach all its servers directly, or install the first by hand, with `atoll fleet site add --servers 0 %s` and --hub-allow", s.name)
	case !s.enrolled() && !tokenGiven && (servers%2 == 0 || servers > sitetoken.MaxServers):
		return remedy.Wrap(fmt.Errorf("site %s is new and has %d servers in the file", s.name, servers),
			`list 1, 3 or 5 servers, and give further machines the role "agent"`)
	}
	return nil
}

// postpone sets aside and returns the machines that are reached through a site that this run has yet to enrol. A new
// site's servers get their token together, so one such server postpones its whole site.
func postpone(machines []*machine, sites map[string]*site) (later []*machine) {
	unreachable := func(m *machine) bool { return sites[m.ViaSite()] != nil && !sites[m.ViaSite()].enrolled() }
	wholeSite := map[*site]bool{}
	for _, m := range machines {
		if m.Role == inventory.Server && unreachable(m) {
			wholeSite[m.site] = true
		}
	}
	for _, m := range machines {
		if wholeSite[m.site] || unreachable(m) {
			m.state, m.postponed, later = Planned, true, append(later, m)
		}
	}
	return later
}

// plan chooses the site's token and fails the machines that must not be installed. It contacts nothing. hub is the
// address at which sites reach the hub, and given is the user's site token or zero.
func (s *site) plan(hub string, given sitetoken.Token) {
	for _, m := range s.open() {
		// An agent's token can carry another name than the hub uses, so agents are judged by the token, below.
		if err := s.checkOwner(m, hub); err != nil && m.facts.member != inventory.Agent {
			m.fail(err)
		}
	}
	if err := s.chooseToken(given); err != nil {
		for _, m := range s.open() {
			m.fail(err)
		}
	}
	byName := map[string][]*machine{}
	for _, m := range s.open() {
		if err := s.checkMachine(m, hub); err != nil {
			m.fail(err)
			continue
		}
		byName[m.nodeName()] = append(byName[m.nodeName()], m)
	}
	for _, m := range s.toInstall() {
		for _, other := range byName[m.nodeName()] {
			if other != m {
				m.fail(remedy.Wrap(fmt.Errorf("the machine in line %d is also called %s", other.Line, m.nodeName()), nameTheNode))
			}
		}
	}
}

const (
	nameTheNode = `give each machine of a site its own name in a column "node"`
	moveMachine = "correct the row; to move the machine, first run atoll-uninstall.sh on it, which deletes its data"
)

// checkOwner returns an error if the machine was installed for another site or hub.
func (s *site) checkOwner(m *machine, hub string) error {
	f := m.facts
	switch {
	case f.hub != "" && f.hub != hub:
		return remedy.Wrap(fmt.Errorf("the machine belongs to another hub, %s", f.hub), moveMachine)
	case f.member == inventory.Server && f.hub == "":
		return remedy.Wrap(errors.New("the machine runs a cluster that has no hub"),
			"enrol that cluster with a token from `atoll fleet token create --site %s --servers 0`, or run atoll-uninstall.sh on the machine", s.name)
	case f.site != "" && f.site != s.name:
		return remedy.Wrap(fmt.Errorf("the machine belongs to site %s", f.site), moveMachine)
	case f.site == "" && f.member == inventory.Server:
		return remedy.Wrap(errors.New("the machine belongs to a site that has not enrolled"), "see `sudo atoll status` on the machine")
	}
	return nil
}

// chooseToken takes the token from the site's own servers, because neither the hub nor this computer keeps it.
func (s *site) chooseToken(given sitetoken.Token) error {
	if !s.token.IsZero() { // by the first pass
		return nil
	}
	var members, pending []*machine
	for _, m := range s.open() {
		switch f := m.facts; {
		case f.token.IsZero() || f.token.OfAgents():
		case m.isMember():
			members = append(members, m)
		case f.site == s.name:
			pending = append(pending, m)
		}
	}
	for _, m := range members {
		if m.facts.token.ID() != members[0].facts.token.ID() {
			return remedy.Wrap(fmt.Errorf("the machines in lines %d and %d belong to two clusters that are both called %s", members[0].Line, m.Line, s.name),
				"run atoll-uninstall.sh on the machines of the cluster that you do not need")
		}
	}
	servers := countServers(s.machines)
	// A server that has joined nothing accepts another token. The token of an enrolled site is known only to members.
	pending = slices.DeleteFunc(pending, func(m *machine) bool {
		return m.facts.token.Servers() != servers || m.facts.token.CheckTime(time.Now()) != nil
	})
	switch {
	case len(members) > 0 && !given.IsZero() && given.ID() != members[0].facts.token.ID():
		return remedy.Wrap(fmt.Errorf("the token in --site-token-file is not that of the server in line %d", members[0].Line), "leave out --site-token-file")
	case len(members) > 0:
		s.token, s.agentToken = members[0].facts.token, members[0].facts.agentToken
	case !given.IsZero():
		s.token = given
	case s.enrolled():
		return nil // checkMachine fails the machines that need a token
	case len(pending) > 0:
		s.token = pending[0].facts.token
	default:
		name := s.name
		if _, err := sitetoken.Generate(name, 1, time.Time{}); err != nil { // a token holds shorter names than the hub does
			name = enrol.Nameless
		}
		var err error
		if s.token, err = sitetoken.Generate(name, servers, time.Time{}); err != nil {
			return err
		}
	}
	if s.agentToken.IsZero() {
		s.agentToken = s.token.Agents()
	}
	return nil
}

func (s *site) tokenFor(m *machine) sitetoken.Token {
	if m.Role == inventory.Agent {
		return s.agentToken
	}
	return s.token
}

func (s *site) checkMachine(m *machine, hub string) error {
	f, name := m.facts, m.nodeName()
	if f.member == inventory.Agent {
		bothKnown := !f.token.IsZero() && !s.token.IsZero()
		if (bothKnown && f.token.ID() != s.token.ID()) || (!bothKnown && s.node(name) == nil) {
			return cmp.Or(s.checkOwner(m, hub), remedy.Wrap(errors.New("the machine is an agent of another cluster"), moveMachine))
		}
		if err := s.checkOwner(m, hub); err != nil && !bothKnown {
			return err
		}
	}
	switch {
	case m.isMember() && (f.member != m.Role || cmp.Or(m.Node, name) != name):
		return remedy.Wrap(fmt.Errorf("the machine has already joined as %s %s", f.member, name), "correct the row: a node keeps its role and its name")
	case m.isMember():
		return nil
	case s.token.IsZero():
		return remedy.Wrap(fmt.Errorf("site %s has already enrolled, and none of its servers was reached to get the site token", s.name),
			"add a row for a running server, or use --site-token-file; if all servers are lost, see `atoll fleet site restore --help`")
	case m.Role == inventory.Server && s.token.OfAgents():
		return remedy.Wrap(errors.New("the token in --site-token-file is for agents"), "use the output of `sudo atoll token site`")
	case len(validation.IsDNS1123Subdomain(name)) > 0 || name == "localhost" || name == "localhost.localdomain":
		return remedy.Wrap(fmt.Errorf("the host name %q cannot be a node name", name), nameTheNode)
	case s.ready(m):
		return remedy.Wrap(fmt.Errorf("site %s already has a Ready node called %s", s.name, name), nameTheNode)
	}
	return f.checkInstallable(hub)
}

func (f facts) checkInstallable(hub string) error {
	if !slices.Contains([]string{"Linux x86_64", "Linux aarch64", "Linux amd64", "Linux arm64"}, f.system) {
		return remedy.Wrap(fmt.Errorf("the machine runs %s", f.system), "use 64-bit Linux on x86_64 or aarch64")
	}
	switch f.obstacle {
	case "k3s":
		return remedy.Wrap(errors.New("the machine runs K3s"), "keep the cluster with `atoll fleet adopt`, or uninstall K3s first")
	case "package":
		return remedy.Wrap(errors.New("atoll is installed from a package"), "set hub and token in /etc/atoll/config.yaml, or remove the package")
	case "locked":
		return remedy.Wrap(errors.New("the machine is a node whose encrypted disk is locked"), "run `sudo atoll status` there, or atoll-uninstall.sh to discard its data")
	case "init":
		return remedy.Wrap(errors.New("the machine runs neither systemd nor OpenRC"), "install this machine by hand")
	case "downloader":
		return remedy.Wrap(errors.New("the machine has neither curl nor wget"), "install one of them")
	case "uplink":
		return remedy.Wrap(fmt.Errorf("the machine cannot reach the hub at %s", hub), "check its DNS, route and firewall; set a proxy as https_proxy in /etc/environment")
	}
	return nil
}

// missingServers returns how many of the servers that a new site needs have failed.
func (s *site) missingServers() int {
	open := s.open()
	if s.enrolled() || len(open) == 0 || slices.ContainsFunc(open, func(m *machine) bool { return m.facts.member == inventory.Server }) {
		return 0
	}
	// With a given token, servers that the file does not list may be waiting already.
	return min(countServers(s.machines), s.token.Servers()) - min(countServers(open), s.token.Servers())
}
