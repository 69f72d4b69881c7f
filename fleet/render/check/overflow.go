package check

import (
	"fmt"
	"slices"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/contract/annotation"
)

func overflowAt() []string { return []string{"metadata", "annotations", annotation.OverflowService} }

// checkOverflow compares an Ingress with the import that it overflows to. An import that does not fit is only a warning,
// because it may differ from site to site, and a site serves every request without it.
func (c *Commit) checkOverflow(o placed, objects []placed) {
	var ingress networkingv1.Ingress
	if !manifest.Overflows(o.Data) || !manifest.Convert(manifest.Fill(o.Data, o.at.allValues()), &ingress) {
		return
	}
	options, _ := annotation.Parse(ingress.Annotations)
	name, backends := options.Overflow.Import, overflowingBackends(ingress.Spec)
	if name == "" {
		return
	}
	if f := annotation.OverflowAmbiguous(); slices.ContainsFunc(backends, func(b networkingv1.IngressServiceBackend) bool { return b.Name != backends[0].Name }) {
		c.refuseOnce(o.NamedFinding(overflowAt(), f.Message(), f.Remedy))
		return
	}
	warn := func(text, try string) {
		c.warnOf(o.NamedFinding(overflowAt(), "cannot overflow, because "+text, try))
	}
	i := slices.IndexFunc(objects, func(other placed) bool {
		return other.is(mcsv1.GroupName, mcsv1.ServiceImportKindName) && other.id().Name == name && other.id().Namespace == o.id().Namespace
	})
	if i < 0 {
		if c.Fleet.Owner == nil { // a team's commit is checked without the platform's apps
			warn("no app of the site brings the ServiceImport "+name, "add the import to the Ingress's namespace")
		}
		return
	}
	var imp mcsv1.ServiceImport
	filled := manifest.Fill(objects[i].Data, objects[i].at.allValues())
	if manifest.HasHoles(filled) || !manifest.Convert(filled, &imp) {
		return
	}
	if sources, err := mcs.ReadImport(&imp); err == nil && len(sources) != 1 {
		warn(fmt.Sprintf("the ServiceImport %s names %d sites", name, len(sources)), "name one site in "+mcs.ImportFromSites)
	}
	for _, b := range backends {
		if !slices.ContainsFunc(imp.Spec.Ports, func(p mcsv1.ServicePort) bool {
			return p.Port == b.Port.Number || (p.Name != "" && p.Name == b.Port.Name)
		}) {
			warn("the ServiceImport "+name+" lacks the port of the Ingress's backend", "give the import a port of the same number and name")
		}
	}
}

func overflowingBackends(spec networkingv1.IngressSpec) (backends []networkingv1.IngressServiceBackend) {
	if b := spec.DefaultBackend; b != nil && b.Service != nil {
		backends = append(backends, *b.Service)
	}
	for _, rule := range spec.Rules {
		if rule.HTTP == nil {
			continue
		}
		for _, path := range rule.HTTP.Paths {
			if path.Backend.Service != nil && !strings.HasPrefix(path.Path, annotation.ACMEPath) {
				backends = append(backends, *path.Backend.Service)
			}
		}
	}
	return backends
}
