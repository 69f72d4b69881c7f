package render

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// builtinLoadBalancer is the loadBalancerClass of the sites' own controller, which also serves Services without a class.
const builtinLoadBalancer = "atoll.dev/node"

// portCheck finds Services of one site that want the same port of the nodes.
type portCheck struct {
	w        *work
	services map[*variant]*variantServices
	checked  map[string]bool // by lineup and the values that ports depend on
	reported map[[2]portClaim]bool
}

type variantServices struct {
	objects   []*object
	variables []string               // on which the ports depend
	claims    map[string][]portClaim // by the values of those variables
}

// portClaim is one port that a Service opens on every node.
type portClaim struct {
	service  *object
	index    int    // in spec.ports
	key      string // port or nodePort
	protocol corev1.Protocol
	number   int32
}

func newPortCheck(w *work) *portCheck {
	return &portCheck{w, map[*variant]*variantServices{}, map[string]bool{}, map[[2]portClaim]bool{}}
}

func (p *portCheck) servicesOf(v *variant) *variantServices {
	if s := p.services[v]; s != nil {
		return s
	}
	s := &variantServices{claims: map[string][]portClaim{}}
	for _, o := range v.objects {
		if o.is("", "Service") {
			s.objects, s.variables = append(s.objects, o), append(s.variables, portVariables(o)...)
		}
	}
	p.services[v] = s
	return s
}

var variableReference = regexp.MustCompile(`\$\{(\w+)\}`)

func portVariables(service *object) (names []string) {
	if wire.Untouched(service.data) {
		return nil
	}
	for _, key := range []string{"type", "loadBalancerClass", "ports"} {
		for _, m := range variableReference.FindAllStringSubmatch(fmt.Sprint(dryrun.At(service.data, []string{"spec", key})), -1) {
			names = append(names, m[1])
		}
	}
	return names
}

func (p *portCheck) check(s *place) {
	keys := make([]string, len(s.apps))
	for i, a := range s.apps {
		for _, name := range p.servicesOf(a.v).variables {
			keys[i] += fmt.Sprint(a.values[name], "\x00")
		}
	}
	all := s.lineup + strings.Join(keys, "")
	if s.declared { // the outcome differs: see report
		all += "declared"
	}
	if p.checked[all] {
		return
	}
	p.checked[all] = true
	taken := map[int32][]portClaim{}
	for i, a := range s.apps {
		for _, c := range p.claims(a, keys[i]) {
			if n := slices.IndexFunc(taken[c.number], c.collides); n >= 0 {
				p.report(s, c, taken[c.number][n])
			}
			taken[c.number] = append(taken[c.number], c)
		}
	}
}

// collides compares two claims to one number. Kubernetes allocates node ports regardless of their protocol.
func (c portClaim) collides(other portClaim) bool {
	return c.service != other.service && (c.protocol == other.protocol || c.key == "nodePort" && other.key == "nodePort")
}

func (p *portCheck) claims(a *onSite, key string) []portClaim {
	s := p.servicesOf(a.v)
	if known, ok := s.claims[key]; ok || len(s.objects) == 0 {
		return known
	}
	values := p.w.valuesAt(a)
	var all []portClaim
	for _, o := range s.objects {
		guessed := slices.ContainsFunc(portVariables(o), func(name string) bool {
			_, given := a.values[name]
			return !given && a.v.app.Variables[name].Required
		})
		var spec corev1.ServiceSpec
		if guessed || !convert(withValues(o.data, values)["spec"], &spec) {
			continue
		}
		class := spec.LoadBalancerClass
		builtin := spec.Type == corev1.ServiceTypeLoadBalancer && (class == nil || *class == builtinLoadBalancer)
		for i, port := range spec.Ports {
			protocol := cmp.Or(port.Protocol, corev1.ProtocolTCP)
			if builtin {
				all = append(all, portClaim{o, i, "port", protocol, port.Port})
			}
			if port.NodePort != 0 {
				all = append(all, portClaim{o, i, "nodePort", protocol, port.NodePort})
			}
		}
	}
	s.claims[key] = all
	return all
}

// report refuses the commit, unless the port comes from a variable of a site that lives at the hub alone: the author of
// the commit cannot correct that value.
func (p *portCheck) report(s *place, c, other portClaim) {
	pair := [2]portClaim{c, other}
	if p.reported[pair] {
		return
	}
	text := fmt.Sprintf("%d/%s is also the %s of %s (%s)", c.number, c.protocol, other.key, other.service.id(), other.service.file)
	if s.name != "" {
		text += ", and site " + s.name + " has both"
	}
	f := namedFinding(c.service, []string{"spec", "ports", strconv.Itoa(c.index), c.key}, text,
		"give one of the Services another port: all LoadBalancer and NodePort Services of a site share the nodes' addresses")
	if !s.declared && len(portVariables(c.service))+len(portVariables(other.service)) > 0 {
		p.w.warnOf(f)
		return
	}
	p.reported[pair] = true
	p.w.add(f)
}
