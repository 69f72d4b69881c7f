package check

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// siteNetworks is what the repository says about the further networks of one site.
type siteNetworks struct {
	all      settings.Networks
	declared bool // by SiteSettings in the repository; otherwise the site may have its own
	unknown  bool // a value is missing or invalid, which other checks report
	variable bool
}

func (p *portCheck) networksOf(s *Site) *siteNetworks {
	for _, a := range s.Apps {
		if o := p.servicesOf(a.Variant).settings; o != nil {
			variables := variablesAt(o, "spec", "networks")
			n := &siteNetworks{declared: true, variable: len(variables) > 0}
			filled := dryrun.At(manifest.Fill(o.Data, a.allValues()), []string{"spec", "networks"})
			n.unknown = a.lacks(variables) || !manifest.Convert(filled, &n.all) || len(settings.Spec{Networks: n.all}.Validate()) > 0
			return n
		}
	}
	return &siteNetworks{}
}

// placeOnNetworks returns a name for the address of each Service that a site publishes on a further network, and
// reports those that the site would publish nowhere.
func (p *portCheck) placeOnNetworks(s *Site) map[*Object]string {
	var networks *siteNetworks // most fleets never need them
	addresses := map[*Object]string{}
	for _, a := range s.Apps {
		for _, o := range p.servicesOf(a.Variant).objects {
			if s.Adopted || !manifest.WantsNetwork(o.Data) || a.lacks(portVariables(o)) {
				continue
			}
			var svc corev1.Service
			if !manifest.Convert(manifest.Fill(o.Data, a.allValues()), &svc) {
				continue
			}
			if networks == nil {
				networks = p.networksOf(s)
			}
			err := settings.CheckNetworkService(&svc)
			// A chart may put one annotation on all its Services, and a ClusterIP is published nowhere anyway.
			refuse := cmp.Or(svc.Spec.Type, corev1.ServiceTypeClusterIP) != corev1.ServiceTypeClusterIP &&
				(s.Declared || (!networks.variable && len(portVariables(o)) == 0))
			told := p.onlyWarnsOf == nil || p.onlyWarnsOf(a.Variant.App)
			if err == nil {
				_, addr, placeErr := networks.all.Place(&svc)
				switch {
				case !networks.declared || networks.unknown:
					addresses[o] = cmp.Or(svc.Spec.LoadBalancerIP, "network "+svc.Annotations[settings.NetworkAnnotation])
					if !networks.declared && told && p.commit.Fleet.Owner == nil { // a team's commit lacks the platform's settings
						p.commit.warnOf(o.NamedFinding(networkPath(), "is published only if the site has that network, and no app of the site "+
							"has SiteSettings", "add SiteSettings with spec.networks"))
					}
				case placeErr == nil:
					addresses[o] = addr.String()
				default:
					err = placeErr
				}
			}
			if err != nil && told {
				p.reportUnplaced(s, o, err, refuse && p.onlyWarnsOf == nil)
			}
		}
	}
	return addresses
}

func networkPath() []string { return []string{"metadata", "annotations", settings.NetworkAnnotation} }

// reportUnplaced reports a Service once, although each site may have a text of its own.
func (p *portCheck) reportUnplaced(s *Site, o *Object, why error, refuse bool) {
	if refused, reported := p.unplaced[o]; refused || (reported && !refuse) {
		return
	}
	p.unplaced[o] = refuse
	text := "would be published nowhere"
	if s.Name != "" {
		text += " at site " + s.Name
	}
	if f := o.NamedFinding(networkPath(), text+": "+why.Error(), remedy.Of(why)); refuse {
		p.commit.refuse(f)
	} else {
		p.commit.warnOf(f)
	}
}

// warnOfSubnets warns instead of refusing, because a site may use other ranges than the defaults.
func (c *Commit) warnOfSubnets(o *Object, filled wire.Manifest, g Guesses) {
	var spec settings.Spec
	if !o.is(settings.Group, settings.Kind) || !manifest.Convert(dryrun.At(filled, []string{"spec", "networks"}), &spec.Networks) {
		return
	}
	defaults := config.Default()
	for _, p := range spec.CheckNetworks(settings.Cluster{Pods: defaults.ClusterCIDR, Services: defaults.ServiceCIDR}, nil) {
		if at := append([]string{"spec"}, p.Path...); !g.In(schema.Problem{Path: at}) {
			c.warnOf(o.Locate(at, p.Text+"; a site with these default ranges refuses the network",
				p.Remedy+", unless the sites were installed with another cluster-cidr and service-cidr"))
		}
	}
}
