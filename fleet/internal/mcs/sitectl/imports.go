package sitectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
)

// importer keeps the listeners and the derived objects of all ServiceImports. One goroutine reconciles.
type importer struct {
	*Site
	view      *view
	changed   func()
	address   netip.Addr
	listeners map[flow.Target]*listener
	accepting sync.WaitGroup
	nodes     nodeAddresses
}

func newImporter(s *Site, v *view, changed func()) *importer {
	return &importer{Site: s, view: v, changed: changed, listeners: map[flow.Target]*listener{}}
}

// plan is one ServiceImport during a reconcile.
type plan struct {
	*mcsv1.ServiceImport
	sources []mcs.Source
	invalid error // a person must act
	failed  error // is retried
}

func (p *plan) target(source mcs.Source, port mcsv1.ServicePort) flow.Target {
	return flow.Target{Site: source.Site, Namespace: p.Namespace, Service: p.Name, Port: port.Port}
}

// services lists the derived Services. The name without a site exists only where it is unambiguous: two shops'
// databases are not replicas of each other.
func (p *plan) services() []mcs.Source {
	if len(p.sources) == 1 {
		return []mcs.Source{p.sources[0], {Site: p.sources[0].Site, Service: mcs.PlainService(p.Name)}}
	}
	return p.sources
}

func (m *importer) reconcile(ctx context.Context) error {
	var plans []*plan
	for _, item := range m.view.imports.GetStore().List() {
		if imp := decode[mcsv1.ServiceImport](m.view, item); imp != nil {
			p := &plan{ServiceImport: imp}
			if p.sources, p.invalid = mcs.ReadImport(imp); p.invalid == nil && !m.cfg.Allowed {
				p.invalid = errReach()
			}
			if p.invalid != nil {
				p.sources = nil
			}
			plans = append(plans, p)
		}
	}
	// An import of thousands of sites takes minutes, which the others should not wait for.
	slices.SortFunc(plans, func(a, b *plan) int { return cmp.Compare(len(a.sources), len(b.sources)) })
	unwanted := m.listen(ctx, plans)
	m.open.recheck(func(c *connection) error {
		if c.caller == (flow.Caller{}) && unwanted[c.target] {
			return errNotImported
		}
		return nil
	})
	errs := []error{m.deleteUnwanted(ctx, plans)}
	for _, p := range plans {
		for _, service := range p.services() {
			if p.failed == nil {
				p.failed = m.derive(ctx, p, service)
			}
		}
		errs = append(errs, p.failed, m.report(ctx, p))
	}
	// Last, so that no new listener gets a port that an old EndpointSlice still names.
	for target := range unwanted {
		_ = m.listeners[target].Close()
		delete(m.listeners, target)
	}
	return errors.Join(errs...)
}

// listen opens the missing listeners, and returns those that no import needs. Ports that the EndpointSlices name are taken
// first: after a restart, another listener on such a port would send clients to the wrong site.
func (m *importer) listen(ctx context.Context, plans []*plan) (unwanted map[flow.Target]bool) {
	unwanted = map[flow.Target]bool{}
	for target := range m.listeners {
		unwanted[target] = true
	}
	for _, reuse := range []bool{true, false} {
		for _, p := range plans {
			for _, source := range p.sources {
				for _, port := range p.Spec.Ports {
					target := p.target(source, port)
					delete(unwanted, target)
					if m.listeners[target] != nil || p.failed != nil {
						continue
					}
					if !reuse {
						p.failed = m.openListener(ctx, target, 0)
					} else if last := m.lastPort(p.Namespace, source.Service, port.Name); last != 0 {
						_ = m.openListener(ctx, target, last) // the second pass takes any port
					}
				}
			}
		}
	}
	for target, l := range m.listeners {
		l.retired.Store(unwanted[target])
	}
	return unwanted
}

func (m *importer) lastPort(namespace, service, portName string) uint16 {
	if slice := cached[discoveryv1.EndpointSlice](m.view.slices, namespace, service); slice != nil {
		for _, p := range slice.Ports {
			if p.Name != nil && *p.Name == portName && p.Port != nil {
				return uint16(*p.Port) //nolint:gosec // a port
			}
		}
	}
	return 0
}

func (m *importer) close() {
	for _, l := range m.listeners {
		_ = l.Close()
	}
	m.accepting.Wait()
}

// report writes the clusterset IP and the status.
func (m *importer) report(ctx context.Context, p *plan) error {
	ips := []string{}
	plain := cached[corev1.Service](m.view.services, p.Namespace, mcs.PlainService(p.Name))
	if len(p.sources) == 1 && plain != nil && plain.Labels[labelImport] == p.Name {
		ips = append(ips, plain.Spec.ClusterIP)
	}
	if !slices.Equal(ips, p.Spec.IPs) { // the new generation brings another reconcile
		return m.view.set(ctx, mcsv1.ServiceImportPluralName, p, "/spec/ips", ips)
	}
	reason := mcsv1.ServiceImportReasonPending
	if p.invalid != nil {
		reason = reasonInvalid
	}
	ready := condition(mcsv1.ServiceImportConditionReady, cmp.Or(p.invalid, p.failed), mcsv1.ServiceImportReasonReady, reason)
	var status mcsv1.ServiceImportStatus
	var changed bool
	status.Conditions, changed = withConditions(p.Status.Conditions, p.Generation, ready, m.reachable(p))
	for _, source := range p.sources {
		status.Clusters = append(status.Clusters, mcsv1.ClusterStatus{Cluster: source.Site})
	}
	if !changed && slices.Equal(status.Clusters, p.Status.Clusters) {
		return nil
	}
	return m.view.replaceStatus(ctx, mcsv1.ServiceImportPluralName, p, status)
}

// reachable sums up the latest connection to each site and port.
func (m *importer) reachable(p *plan) metav1.Condition {
	const shown = 3
	c := metav1.Condition{
		Type: conditionReachable, Status: metav1.ConditionUnknown, Reason: "NotTried", Message: "no client has connected yet",
	}
	var failures []string
	for _, source := range p.sources {
		for _, port := range p.Spec.Ports {
			l := m.listeners[p.target(source, port)]
			if l == nil || l.failure.Load() == nil {
				continue
			}
			c.Status, c.Reason, c.Message = metav1.ConditionTrue, "Connected", ""
			if failure := *l.failure.Load(); failure != "" {
				failures = append(failures, fmt.Sprintf("%s, port %d: %s", source.Site, port.Port, failure))
			}
		}
	}
	if len(failures) > shown {
		failures = append(failures[:shown], fmt.Sprintf("and %d more", len(failures)-shown))
	}
	if len(failures) > 0 {
		c.Status, c.Reason, c.Message = metav1.ConditionFalse, "ConnectionFailed", strings.Join(failures, "\n")
	}
	return c
}
