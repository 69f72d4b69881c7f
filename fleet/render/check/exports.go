package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/render/manifest"
)

// exportCheck compares each ServiceExport with its Service, and each ServiceImport with the exports of the sites that it
// names. It only warns: an operator may create the Service, and the other side may follow in a later push.
type exportCheck struct {
	commit  *Commit
	sites   map[string]*Site
	relayed map[*Variant][]*Object
	exports map[*Site]map[types.NamespacedName]siteExport
	warned  map[*Object]bool // one site stands for the thousands that may have the same mistake
}

// siteExport is an export with the values of one site.
type siteExport struct {
	audience mcs.Audience
	ports    []int32 // of TCP; nil if unknown
}

func (c *Commit) warnOfExports() {
	sites := c.sitesOrFirst()
	exports := exportCheck{c, map[string]*Site{}, map[*Variant][]*Object{}, map[*Site]map[types.NamespacedName]siteExport{}, map[*Object]bool{}}
	for _, v := range c.Variants {
		for _, o := range v.Objects {
			if manifest.IsRelayed(o.Data) {
				exports.relayed[v] = append(exports.relayed[v], o)
			}
		}
	}
	if len(exports.relayed) == 0 {
		return
	}
	for _, s := range sites {
		exports.sites[s.Name], exports.exports[s] = s, map[types.NamespacedName]siteExport{}
	}
	exports.each(sites, mcsv1.ServiceExportKindName, exports.checkExport)
	exports.each(sites, mcsv1.ServiceImportKindName, exports.checkImport)
}

func (c *exportCheck) each(sites []*Site, kind string, check func(*Site, placed)) {
	for _, s := range sites {
		for _, a := range s.Apps {
			for _, o := range c.relayed[a.Variant] {
				if o.kind() == kind {
					check(s, placed{o, a})
				}
			}
		}
	}
}

func (c *exportCheck) warn(o placed, at []string, text, try string) {
	if !c.warned[o.Object] {
		c.warned[o.Object] = true
		c.commit.warnOf(o.NamedFinding(at, text, try))
	}
}

func (c *exportCheck) filled(o placed) wire.Manifest { return manifest.Fill(o.Data, o.at.allValues()) }

func (c *exportCheck) nameOf(o placed) types.NamespacedName {
	meta := o.metadata()
	if manifest.HasHoles(meta["name"]) || manifest.HasHoles(meta["namespace"]) {
		meta, _ = c.filled(o)["metadata"].(wire.Manifest)
	}
	return types.NamespacedName{Namespace: cmp.Or(manifest.Text(meta, "namespace"), corev1.NamespaceDefault), Name: manifest.Text(meta, "name")}
}

// service returns nil if no app of the site has the Service.
func (c *exportCheck) service(s *Site, name types.NamespacedName) *corev1.Service {
	for _, a := range s.Apps {
		for _, o := range a.Variant.Objects {
			if o.is("", "Service") && c.nameOf(placed{o, a}) == name {
				var service corev1.Service
				manifest.Convert(c.filled(placed{o, a}), &service) // the schema check reports what does not fit
				return &service
			}
		}
	}
	return nil
}

func (c *exportCheck) checkExport(s *Site, o placed) {
	var export mcsv1.ServiceExport
	if !manifest.Convert(c.filled(o), &export) {
		return
	}
	audience, _ := mcs.ReadExport(&export) // serviceProblems refuses an invalid export
	name, e, at := c.nameOf(o), siteExport{audience: audience}, []string{"metadata", "name"}
	switch service := c.service(s, name); {
	case service == nil:
		c.warn(o, at, "exports nothing, because no app of the repository gives its sites the Service "+name.String(),
			"give the export the name and namespace of the Service")
	case service.Spec.ClusterIP == corev1.ClusterIPNone, service.Spec.Type == corev1.ServiceTypeExternalName:
		c.warn(o, at, "exports nothing, because its Service is headless or an ExternalName", "export a Service that has a cluster IP")
	default:
		for _, p := range service.Spec.Ports {
			if p.Protocol == "" || p.Protocol == corev1.ProtocolTCP {
				e.ports = append(e.ports, p.Port)
			}
		}
		if e.ports == nil {
			c.warn(o, at, "exports nothing, because its Service has no TCP port", "remove the export: the hub relays only TCP")
		}
	}
	c.exports[s][name] = e
	if len(c.commit.Sites) == 0 || c.commit.Fleet.Owner != nil { // a team may not know of all sites
		return
	}
	for _, site := range audience.Sites {
		if c.sites[site] == nil && !strings.Contains(site, "*") {
			c.warn(o, []string{"metadata", "annotations", mcs.ExportToSites}, "there is no site "+site, "correct the name, or add the site")
		}
	}
}

func (c *exportCheck) checkImport(s *Site, o placed) {
	var imp mcsv1.ServiceImport
	if c.warned[o.Object] || !manifest.Convert(c.filled(o), &imp) {
		return
	}
	sources, _ := mcs.ReadImport(&imp) // serviceProblems refuses an invalid import
	name, at := c.nameOf(o), []string{"metadata", "annotations", mcs.ImportFromSites}
	for _, source := range sources {
		from := c.sites[source.Site]
		e, exported := c.exports[from][name]
		missing := slices.IndexFunc(imp.Spec.Ports, func(p mcsv1.ServicePort) bool { return !slices.Contains(e.ports, p.Port) })
		switch {
		case from == nil: // warnOfUnknownSites says so
		case !exported:
			c.warn(o, at, fmt.Sprintf("no app of the repository exports %s at site %s", name, from.Name),
				"give that site a ServiceExport with the import's name and namespace")
		case !e.audience.AdmitsSite(s.Name):
			c.warn(o, at, fmt.Sprintf("site %s does not export %s to %s", from.Name, name, s.Name),
				"list every importing site in "+mcs.ExportToSites+" of the ServiceExport")
		case e.ports != nil && missing >= 0:
			c.warn(o, []string{"spec", "ports"}, fmt.Sprintf("the Service at site %s has no TCP port %d", from.Name, imp.Spec.Ports[missing].Port),
				fmt.Sprintf("use one of %v", e.ports))
		}
	}
}
