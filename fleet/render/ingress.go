package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/substitute"
	"github.com/atollhq/atoll/internal/contract/annotation"
)

// needsTrafficLevel reports whether only a site of level wire.CapabilityTraffic acts on an object. An Ingress or Gateway of
// another class does not count: an older site may serve it with a controller of its own.
func needsTrafficLevel(o *object) bool {
	return (o.is("networking.k8s.io", "Ingress") && ingressClass(o) == annotation.Class) || overflows(o) ||
		(o.is("gateway.networking.k8s.io", "Gateway") && textAt(o.data, "spec", "gatewayClassName") == annotation.Class) ||
		o.is("atoll.dev", "SiteSettings")
}

func ingressClass(o *object) string {
	return cmp.Or(textAt(o.data, "spec", "ingressClassName"), o.annotation(annotation.LegacyClass))
}

func namesOtherClass(o placed) bool {
	return o.is("networking.k8s.io", "Ingress") && cmp.Or(ingressClass(o.object), annotation.Class) != annotation.Class
}

// lacksIngress reports whether a site's atoll has no ingress controller.
func (s *place) lacksIngress() bool { return s.level != nil && *s.level < wire.CapabilityTraffic }

// warnOfIngresses predicts which controller serves each Ingress of a site. An IngressClass is the sign of another
// controller: every current one brings a class.
func (w *work) warnOfIngresses(s *place, objects []placed) {
	controllers := map[string]string{annotation.Class: annotation.Controller} // by class
	foreign := false
	if w.platform != nil && slices.ContainsFunc(objects, namesOtherClass) {
		for _, class := range w.platformObjects("networking.k8s.io", "IngressClass") {
			controllers[class.id().Name] = textAt(class.data, "spec", "controller")
		}
	}
	for _, o := range objects {
		if o.is("networking.k8s.io", "IngressClass") {
			controller := textAt(o.data, "spec", "controller")
			controllers[o.id().Name] = controller
			foreign = foreign || controller != annotation.Controller
		}
	}
	classes := slices.Sorted(maps.Keys(controllers))
	for _, o := range objects {
		if !o.is("networking.k8s.io", "Ingress") {
			continue
		}
		class := ingressClass(o.object)
		switch controller, known := controllers[class]; {
		case known && controller != annotation.Controller, class == "" && foreign:
			if overflows(o.object) {
				w.warnOf(namedFinding(o.object, overflowAt(), "does not overflow, because another controller serves it", "set ingressClassName: "+annotation.Class))
			}
		case !known && (hasHoles(class) || hasHoles(fmt.Sprint(classes))):
		case !known && !annotation.Adoptable(class):
			w.warnOf(namedFinding(o.object, []string{"spec", "ingressClassName"}, fmt.Sprintf("no app of the site brings the IngressClass %q", class),
				fmt.Sprintf("use one of %q, or %s", classes, byPlatform(w.fleet.Owner, "add that controller as an app"))))
		case s.lacksIngress() && class != annotation.Class: // with that class, holdBack has spoken
			w.warnOf(namedFinding(o.object, nil, "nothing serves it at sites whose atoll has no ingress controller yet",
				"upgrade those sites first, or set ingressClassName: "+annotation.Class+" so that the app waits for their upgrade"))
		default:
			w.warnOfAnnotations(s, o.object)
			w.checkOverflow(o, objects)
			w.warnOfWebPorts(o.object, objects)
		}
	}
}

func (w *work) warnOfAnnotations(s *place, ingress *object) {
	var annotations map[string]string
	if !convert(ingress.metadata()["annotations"], &annotations) {
		return // the schema check reports that
	}
	// A ${...} that is no variable of the app, such as nginx's ${host}, is escaped by now and reaches sites as text.
	varies := map[string]bool{}
	if !wire.Untouched(ingress.data) {
		for key, value := range annotations {
			varies[key] = slices.ContainsFunc(substitute.References(value), func(r substitute.Reference) bool { return !r.Escaped })
			annotations[key] = strings.ReplaceAll(value, "$${", "${")
		}
	}
	options, findings := annotation.Parse(annotations)
	if options.ClientCert.Enabled() && s.level != nil && *s.level < wire.CapabilitySearch {
		w.warnOf(namedFinding(ingress, nil, "is not served at sites whose atoll cannot check client certificates yet, "+
			"and other Ingresses of its hosts stay open there", byPlatform(w.fleet.Owner, "upgrade those sites first")))
	}
	if annotation.Authenticates(annotations) && s.level != nil && *s.level < wire.CapabilityTrade {
		w.warnOf(namedFinding(ingress, nil, "is not served at sites whose atoll has no authentication for Ingresses yet",
			byPlatform(w.fleet.Owner, "upgrade those sites first")))
	}
	for _, f := range findings {
		if f.BadValue && varies[f.Key] && slices.Contains(annotation.Supported(), f.Key) {
			continue // the value differs from site to site
		}
		if finding := namedFinding(ingress, []string{"metadata", "annotations", f.Key}, f.Message(), f.Remedy); annotation.IsOverflow(f.Key) && !f.Honoured {
			w.addOnce(finding) // unlike the annotations of other controllers, these come from no third party's chart
		} else {
			w.warnOf(finding)
		}
	}
}

// warnOfWebPorts finds a LoadBalancer Service that competes with the built-in controller for ports 80 and 443.
func (w *work) warnOfWebPorts(ingress *object, objects []placed) {
	for _, o := range objects {
		var spec corev1.ServiceSpec
		if !o.is("", "Service") || wantsNetwork(o.object) || !convert(withValues(o.data, w.valuesAt(o.at))["spec"], &spec) ||
			spec.Type != corev1.ServiceTypeLoadBalancer || (spec.LoadBalancerClass != nil && *spec.LoadBalancerClass != builtinLoadBalancer) {
			continue
		}
		for _, port := range spec.Ports {
			if (port.Port == 80 || port.Port == 443) && cmp.Or(port.Protocol, corev1.ProtocolTCP) == corev1.ProtocolTCP {
				w.warnOf(namedFinding(ingress, nil, fmt.Sprintf("needs ports 80 and 443, but %s (%s) wants port %d too; whichever a site gets first keeps it",
					o.id(), o.file, port.Port), "make that Service a ClusterIP behind an Ingress, or give it another port"))
				return
			}
		}
	}
}
