package check

import (
	"cmp"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// builtinLoadBalancer is the loadBalancerClass of the sites' own controller, which also serves Services without a class.
const builtinLoadBalancer = settings.BuiltinLoadBalancer

// portCheck finds Services of one site that want the same port of the nodes.
type portCheck struct {
	commit   *Commit
	services map[*Variant]*variantServices
	checked  map[string]bool // by lineup and the values that ports depend on
	reported map[[2]portClaim]bool
	unplaced map[*Object]bool // Services that are reported as published nowhere, and whether that refuses the commit
	// onlyWarnsOf, if set, limits those reports to warnings about some apps.
	onlyWarnsOf func(*repo.App) bool
}

type variantServices struct {
	objects   []*Object
	settings  *Object                // the SiteSettings, if the variant has them
	variables []string               // on which the ports depend
	claims    map[string][]portClaim // by the values of those variables
}

// portClaim is one port that a Service opens on every node, or at a virtual IP of a further network.
type portClaim struct {
	service  *Object
	index    int    // in spec.ports
	key      string // port or nodePort
	protocol corev1.Protocol
	number   int32
	address  string // empty for the nodes' addresses
}

func (c portClaim) path() []string { return []string{"spec", "ports", strconv.Itoa(c.index), c.key} }

func newPortCheck(c *Commit) *portCheck {
	return &portCheck{c, map[*Variant]*variantServices{}, map[string]bool{}, map[[2]portClaim]bool{}, map[*Object]bool{}, nil}
}

func (p *portCheck) servicesOf(v *Variant) *variantServices {
	if s := p.services[v]; s != nil {
		return s
	}
	s := &variantServices{claims: map[string][]portClaim{}}
	for _, o := range v.Objects {
		if o.is("", "Service") {
			s.objects, s.variables = append(s.objects, o), append(s.variables, portVariables(o)...)
		}
		if o.is(settings.Group, settings.Kind) {
			s.settings, s.variables = o, append(s.variables, variablesAt(o, "spec", "networks")...)
		}
	}
	p.services[v] = s
	return s
}

var variableReference = regexp.MustCompile(`\$\{(\w+)\}`)

func portVariables(service *Object) (names []string) {
	if manifest.WantsNetwork(service.Data) {
		return slices.Concat(variablesAt(service, "spec"), variablesAt(service, "metadata", "namespace"),
			variablesAt(service, "metadata", "annotations", settings.NetworkAnnotation))
	}
	for _, key := range []string{"type", "loadBalancerClass", "ports"} {
		names = append(names, variablesAt(service, "spec", key)...)
	}
	return names
}

func variablesAt(o *Object, path ...string) (names []string) {
	if wire.Untouched(o.Data) {
		return nil
	}
	for _, m := range variableReference.FindAllStringSubmatch(fmt.Sprint(dryrun.At(o.Data, path)), -1) {
		names = append(names, m[1])
	}
	return names
}

// lacks reports whether the site has no value for one of the variables, so that a check would judge a sample.
func (a SiteApp) lacks(variables []string) bool {
	return slices.ContainsFunc(variables, func(name string) bool {
		_, given := a.Values[name]
		return !given && a.Variant.App.Variables[name].Required
	})
}

// keysAt returns, for each app of a site, the values on which its ports depend.
func (p *portCheck) keysAt(s *Site) []string {
	keys := make([]string, len(s.Apps))
	for i, a := range s.Apps {
		for _, name := range p.servicesOf(a.Variant).variables {
			keys[i] += fmt.Sprint(a.Values[name], "\x00")
		}
	}
	return keys
}

func (p *portCheck) check(s *Site) {
	keys := p.keysAt(s)
	all := s.Lineup + strings.Join(keys, "")
	if s.Declared { // the outcome differs: see report
		all += "declared"
	}
	if p.checked[all] {
		return
	}
	p.checked[all] = true
	taken := map[int32][]portClaim{}
	for _, c := range p.claimsAt(s, keys) {
		if n := slices.IndexFunc(taken[c.number], c.collides); n >= 0 {
			p.report(s, c, taken[c.number][n])
		}
		taken[c.number] = append(taken[c.number], c)
	}
}

// claimsAt yields the ports that a site opens, each with its app.
func (p *portCheck) claimsAt(s *Site, keys []string) iter.Seq2[SiteApp, portClaim] {
	addresses := p.placeOnNetworks(s)
	return func(yield func(SiteApp, portClaim) bool) {
		for i, a := range s.Apps {
			for _, c := range p.claims(a, keys[i]) {
				if c.key == "port" && manifest.WantsNetwork(c.service.Data) {
					c.address = addresses[c.service]
					if c.address == "" {
						continue
					}
				}
				if !yield(a, c) {
					return
				}
			}
		}
	}
}

// collides compares two claims to one number. Kubernetes allocates node ports regardless of their protocol.
func (c portClaim) collides(other portClaim) bool {
	return c.service != other.service && c.address == other.address &&
		(c.protocol == other.protocol || (c.key == "nodePort" && other.key == "nodePort"))
}

func (p *portCheck) claims(a SiteApp, key string) []portClaim {
	s := p.servicesOf(a.Variant)
	if known, ok := s.claims[key]; ok || len(s.objects) == 0 {
		return known
	}
	values := a.allValues()
	var all []portClaim
	for _, o := range s.objects {
		if !a.lacks(portVariables(o)) {
			all = append(all, claimsOf(o, manifest.Fill(o.Data, values))...)
		}
	}
	s.claims[key] = all
	return all
}

// claimsOf returns the ports of a Service. filled has the site's values.
func claimsOf(o *Object, filled wire.Manifest) (all []portClaim) {
	var spec corev1.ServiceSpec
	if !manifest.Convert(filled["spec"], &spec) {
		return nil
	}
	class := spec.LoadBalancerClass
	builtin := spec.Type == corev1.ServiceTypeLoadBalancer && (class == nil || *class == builtinLoadBalancer)
	for i, port := range spec.Ports {
		protocol := cmp.Or(port.Protocol, corev1.ProtocolTCP)
		if builtin {
			all = append(all, portClaim{o, i, "port", protocol, port.Port, ""})
		}
		if port.NodePort != 0 {
			all = append(all, portClaim{o, i, "nodePort", protocol, port.NodePort, ""})
		}
	}
	return all
}

// report refuses the commit, unless the port comes from a variable of a site that lives at the hub alone: the author of
// the commit cannot correct that value.
func (p *portCheck) report(s *Site, c, other portClaim) {
	pair := [2]portClaim{c, other}
	pair[0].address, pair[1].address = "", "" // each site may have its own, and one finding is enough
	if p.reported[pair] {
		return
	}
	text := fmt.Sprintf("%d/%s is also the %s of %s (%s)", c.number, c.protocol, other.key, other.service.id(), other.service.File)
	try := "give one of the Services another port: all LoadBalancer and NodePort Services of a site share the nodes' addresses"
	if c.address != "" {
		text += " at " + c.address
		try = "give one of the Services another port, or another virtual IP of the network as its loadBalancerIP"
	}
	if s.Name != "" {
		text += ", and site " + s.Name + " has both"
	}
	f := c.service.NamedFinding(c.path(), text, try)
	if !s.Declared && len(portVariables(c.service))+len(portVariables(other.service)) > 0 {
		p.commit.warnOf(f)
		return
	}
	p.reported[pair] = true
	p.commit.refuse(f)
}
