package ingresses

import (
	"fmt"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// checkOverflow turns overflow off for an Ingress with several Services.
func (r *report) checkOverflow() {
	if r.options.Overflow.Import == "" {
		return
	}
	services := map[string]bool{}
	if b := r.ingress.Spec.DefaultBackend; b != nil && b.Service != nil {
		services[b.Service.Name] = true
	}
	for _, rule := range r.ingress.Spec.Rules {
		if rule.HTTP == nil {
			continue
		}
		for _, path := range rule.HTTP.Paths {
			if path.Backend.Service != nil && !strings.HasPrefix(path.Path, acmePath) {
				services[path.Backend.Service.Name] = true
			}
		}
	}
	if f := annotation.OverflowAmbiguous(); len(services) > 1 {
		r.options.Overflow = annotation.Overflow{}
		r.warn("AnnotationIgnored", "%s; %s", f.Message(), f.Remedy)
	}
}

// overflow resolves the import that stands in for a backend. A missing import is only a warning: the site serves every
// request without it.
func (t *translator) overflow(r *report, local networkingv1.IngressServiceBackend, protocol route.Protocol) *route.Overflow {
	want := r.options.Overflow
	if want.Import == "" {
		return nil
	}
	o := &route.Overflow{Ingress: r.ingress.Namespace + "/" + r.ingress.Name, Above: want.Above}
	name, port := types.NamespacedName{Namespace: r.ingress.Namespace, Name: serviceimport.Service(want.Import)}, portOf(local)
	if service := t.resolver.Service(name); service == nil || service.Labels[serviceimport.Label] != want.Import {
		o.Missing = fmt.Sprintf("the ServiceImport %s is missing or not ready, or does not name exactly one site", want.Import)
	} else if b, err := t.resolver.Backend(name, port); err != nil {
		o.Missing = fmt.Sprintf("the ServiceImport %s has no port %s", want.Import, port.String())
	} else if len(b.Endpoints) == 0 {
		o.Missing = fmt.Sprintf("the ServiceImport %s is not ready", want.Import)
	} else {
		b.Protocol = protocol
		o.Backend = b
		return o
	}
	r.warn("OverflowUnavailable", "all requests are served at this site, because %s; correct the ServiceImport or %s", o.Missing, annotation.OverflowService)
	return o
}
