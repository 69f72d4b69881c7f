package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/internal/contract/annotation"
)

func namesOtherClass(o placed) bool {
	return o.is("networking.k8s.io", "Ingress") && cmp.Or(manifest.IngressClass(o.Data), annotation.Class) != annotation.Class
}

// warnOfIngresses predicts which controller serves each Ingress of a site. An IngressClass is the sign of another
// controller: every current one brings a class.
func (c *Commit) warnOfIngresses(_ *Site, objects []placed) {
	controllers := map[string]string{annotation.Class: annotation.Controller} // by class
	foreign := false
	if c.Platform != nil && slices.ContainsFunc(objects, namesOtherClass) {
		for _, class := range c.platformObjects("networking.k8s.io", "IngressClass") {
			controllers[class.id().Name] = manifest.Text(class.Data, "spec", "controller")
		}
	}
	for _, o := range objects {
		if o.is("networking.k8s.io", "IngressClass") {
			controller := manifest.Text(o.Data, "spec", "controller")
			controllers[o.id().Name] = controller
			foreign = foreign || controller != annotation.Controller
		}
	}
	classes := slices.Sorted(maps.Keys(controllers))
	for _, o := range objects {
		if !o.is("networking.k8s.io", "Ingress") {
			continue
		}
		class := manifest.IngressClass(o.Data)
		switch controller, known := controllers[class]; {
		case known && controller != annotation.Controller, class == "" && foreign:
			if manifest.Overflows(o.Data) {
				c.warnOf(o.NamedFinding(overflowAt(), "does not overflow, because another controller serves it", "set ingressClassName: "+annotation.Class))
			}
		case !known && (manifest.HasHoles(class) || manifest.HasHoles(fmt.Sprint(classes))):
		case !known && !annotation.Adoptable(class):
			c.warnOf(o.NamedFinding([]string{"spec", "ingressClassName"}, fmt.Sprintf("no app of the site brings the IngressClass %q", class),
				fmt.Sprintf("use one of %q, or %s", classes, ByPlatform(c.Fleet.Owner, "add that controller as an app"))))
		default:
			c.warnOfAnnotations(o.Object)
			c.checkOverflow(o, objects)
			c.warnOfWebPorts(o.Object, objects)
		}
	}
}

func (c *Commit) warnOfAnnotations(ingress *Object) {
	var annotations map[string]string
	if !manifest.Convert(ingress.metadata()["annotations"], &annotations) {
		return // the schema check reports that
	}
	// A ${...} that is no variable of the app, such as nginx's ${host}, is escaped by now and reaches sites as text.
	varies := map[string]bool{}
	if !wire.Untouched(ingress.Data) {
		for key, value := range annotations {
			varies[key] = slices.ContainsFunc(substitute.References(value), func(r substitute.Reference) bool { return !r.Escaped })
			annotations[key] = strings.ReplaceAll(value, "$${", "${")
		}
	}
	_, findings := annotation.Parse(annotations)
	for _, f := range findings {
		if f.BadValue && varies[f.Key] && slices.Contains(annotation.Supported(), f.Key) {
			continue // the value differs from site to site
		}
		finding := ingress.NamedFinding([]string{"metadata", "annotations", f.Key}, f.Message(), f.Remedy)
		if annotation.IsOverflow(f.Key) && !f.Honoured {
			c.refuseOnce(finding) // unlike the annotations of other controllers, these come from no third party's chart
		} else {
			c.warnOf(finding)
		}
	}
}

// warnOfWebPorts finds a LoadBalancer Service that competes with the built-in controller for ports 80 and 443.
func (c *Commit) warnOfWebPorts(ingress *Object, objects []placed) {
	for _, o := range objects {
		var spec corev1.ServiceSpec
		if !o.is("", "Service") || manifest.WantsNetwork(o.Data) || !manifest.Convert(manifest.Fill(o.Data, o.at.allValues())["spec"], &spec) ||
			spec.Type != corev1.ServiceTypeLoadBalancer || (spec.LoadBalancerClass != nil && *spec.LoadBalancerClass != builtinLoadBalancer) {
			continue
		}
		for _, port := range spec.Ports {
			if (port.Port == 80 || port.Port == 443) && cmp.Or(port.Protocol, corev1.ProtocolTCP) == corev1.ProtocolTCP {
				c.warnOf(ingress.NamedFinding(nil, fmt.Sprintf("needs ports 80 and 443, but %s (%s) wants port %d too; whichever a site gets first keeps it",
					o.id(), o.File, port.Port), "make that Service a ClusterIP behind an Ingress, or give it another port"))
				return
			}
		}
	}
}
