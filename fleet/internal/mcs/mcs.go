// Package mcs says how atoll reads the Multi-Cluster Services API (KEP-1645), for the hub that checks a push and for the
// site that acts on it.
//
// The KEP assumes that all clusters trust one another, and that Services of one name are interchangeable. Neither holds
// for shops. So an export names who may connect, an import is written by its app and names the sites that it wants, and
// there is no directory of exports: the exporting site decides about each connection.
//
// Package flow is the protocol of a connection, sitectl the site's end, and fleet/hub/services the relay.
package mcs

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/internal/remedy"
)

// Annotations.
const (
	// ExportToSites lists the sites that may connect to a ServiceExport. * matches any part of a name.
	ExportToSites = "atoll.dev/export-to-sites"
	// ExportToHub with the value "true" admits the hub's users who are operators of the site.
	ExportToHub = "atoll.dev/export-to-hub"
	// ImportFromSites lists the sites whose Service a ServiceImport makes reachable.
	ImportFromSites = "atoll.dev/import-from-sites"
)

// MaxListeners bounds sites times ports of one import, because each pair is a socket of the importing site.
const MaxListeners = 5000

// Annotated reports whether an object carries one of atoll's annotations.
func Annotated(annotations map[string]string) bool {
	return slices.ContainsFunc([]string{ExportToSites, ExportToHub, ImportFromSites}, func(key string) bool {
		_, ok := annotations[key]
		return ok
	})
}

// Audience is who may connect to an exported Service. The zero value admits nobody.
type Audience struct {
	Sites []string // patterns
	Hub   bool
}

// AdmitsSite reports whether a site is among the audience.
func (a Audience) AdmitsSite(site string) bool {
	return slices.ContainsFunc(a.Sites, func(pattern string) bool {
		matches, _ := path.Match(pattern, site) // ReadExport has checked the pattern
		return matches
	})
}

// ReadExport returns the audience of an export, or nobody and why the export is invalid. An empty list is valid, so
// that a variable can turn the export off at some sites.
func ReadExport(export *mcsv1.ServiceExport) (Audience, error) {
	if err := checkKeys(export.Annotations, ExportToSites, ExportToHub); err != nil {
		return Audience{}, err
	}
	if len(export.Spec.ExportedLabels)+len(export.Spec.ExportedAnnotations) > 0 {
		return Audience{}, remedy.Wrap(errors.New("exportedLabels and exportedAnnotations are not supported"),
			"set labels and annotations on the ServiceImport")
	}
	a := Audience{Sites: splitList(export.Annotations[ExportToSites])}
	for _, pattern := range a.Sites {
		if !wire.ValidName(strings.ReplaceAll(pattern, "*", "x")) {
			return Audience{}, remedy.Wrap(fmt.Errorf("%s: %.70q is not a site name", ExportToSites, pattern),
				"list names in lower case, separated by commas; * matches any part of a name")
		}
	}
	switch value := export.Annotations[ExportToHub]; value {
	case "true":
		a.Hub = true
	case "false", "":
	default:
		return Audience{}, remedy.Wrap(fmt.Errorf("%s: %.70q is not a boolean", ExportToHub, value), `write "true" or "false"`)
	}
	return a, nil
}

// Source is one site of an import, with the Service that leads to it.
type Source struct {
	Site    string
	Service string
}

// ReadImport returns the sites of an import, or why the import is invalid.
func ReadImport(imp *mcsv1.ServiceImport) ([]Source, error) {
	if err := errors.Join(checkKeys(imp.Annotations, ImportFromSites), checkImportSpec(imp.Spec)); err != nil {
		return nil, err
	}
	var sources []Source
	siteOf := map[string]string{}
	for _, site := range splitList(imp.Annotations[ImportFromSites]) {
		service := SiteService(imp.Name, site)
		switch other, taken := siteOf[service]; {
		case !wire.ValidName(site):
			return nil, remedy.Wrap(fmt.Errorf("%s: %.70q is not a site name", ImportFromSites, site),
				"list whole names in lower case, separated by commas; an import takes no patterns")
		case other == site:
			continue
		case taken:
			return nil, remedy.Wrap(fmt.Errorf("the sites %s and %s would have the same DNS name", other, site), "import only one of them")
		}
		if err := checkServiceName(service); err != nil {
			return nil, err
		}
		siteOf[service] = site
		sources = append(sources, Source{Site: site, Service: service})
	}
	if n := len(sources) * len(imp.Spec.Ports); n > MaxListeners {
		return nil, remedy.Wrap(fmt.Errorf("sites times ports is %d, and the limit is %d", n, MaxListeners),
			"import fewer ports, or connect from the hub's side with `atoll fleet service proxy`")
	}
	return sources, checkServiceName(PlainService(imp.Name))
}

// SiteService is the Service behind SITE.NAME.NAMESPACE.svc.clusterset.local. pkg/network/dns has the same rule.
func SiteService(name, site string) string { return name + "-from-" + DNSLabel(site) }

// PlainService is the Service behind NAME.NAMESPACE.svc.clusterset.local. pkg/network/dns has the same rule.
func PlainService(name string) string { return serviceimport.Service(name) }

// DNSLabel is a site's name as one label.
func DNSLabel(site string) string { return strings.ReplaceAll(site, ".", "-") }

func checkServiceName(name string) error {
	if problems := validation.IsDNS1035Label(name); len(problems) > 0 {
		return remedy.Wrap(fmt.Errorf("the import needs a Service named %s: %s", name, problems[0]),
			"give the exported Service and the import a shorter name of letters, digits and hyphens")
	}
	return nil
}

func checkImportSpec(spec mcsv1.ServiceImportSpec) error {
	switch {
	case spec.Type != mcsv1.ClusterSetIP:
		return remedy.Wrap(fmt.Errorf("type %s is not supported: pods of other sites have no address here", spec.Type),
			"use type ClusterSetIP")
	case spec.SessionAffinity == corev1.ServiceAffinityClientIP, spec.SessionAffinityConfig != nil, spec.TrafficDistribution != nil,
		spec.InternalTrafficPolicy != nil && *spec.InternalTrafficPolicy != corev1.ServiceInternalTrafficPolicyCluster,
		slices.Contains(spec.IPFamilies, corev1.IPv6Protocol):
		return remedy.Wrap(errors.New("session affinity, traffic policies and IPv6 are not supported"), "keep only type and ports in spec")
	case len(spec.Ports) == 0:
		return remedy.Wrap(errors.New("spec.ports is empty"), "list the ports of the exported Service")
	}
	for i, p := range spec.Ports {
		same := func(q mcsv1.ServicePort) bool { return q.Port == p.Port || q.Name == p.Name }
		switch {
		case p.Protocol != "" && p.Protocol != corev1.ProtocolTCP:
			return remedy.Wrap(fmt.Errorf("port %d has protocol %s, and the hub relays only TCP", p.Port, p.Protocol), "remove the port")
		case p.Port < 1 || p.Port > 65535:
			return remedy.Wrap(fmt.Errorf("%d is not a port", p.Port), "use the port of the exported Service")
		case slices.ContainsFunc(spec.Ports[:i], same), (p.Name != "" || len(spec.Ports) > 1) && len(validation.IsDNS1123Label(p.Name)) > 0:
			return remedy.Wrap(fmt.Errorf("port %d is listed twice, or lacks a valid name of its own", p.Port),
				"list each port once, each with another name in lower case")
		}
	}
	return nil
}

// checkKeys requires one of the known annotations, and refuses a misspelt one, which would otherwise go unnoticed.
func checkKeys(annotations map[string]string, known ...string) error {
	found := false
	for key := range annotations {
		if slices.Contains(known, key) {
			found = true
		} else if strings.HasPrefix(key, "atoll.dev/export") || strings.HasPrefix(key, "atoll.dev/import") {
			return remedy.Wrap(fmt.Errorf("the annotation %s has no meaning here", key), "use %s", strings.Join(known, " or "))
		}
	}
	if !found {
		return remedy.Wrap(errors.New("it does not name the other side"), "add the annotation %s", strings.Join(known, " or "))
	}
	return nil
}

func splitList(text string) []string {
	return strings.FieldsFunc(text, func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
}
