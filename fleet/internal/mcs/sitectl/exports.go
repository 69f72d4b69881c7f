package sitectl

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

func errReach() error {
	return remedy.Wrap(errors.New("the site's --hub-reach is below operator, which turns services between sites off"),
		"set hub-reach to operator or admin on the site's servers")
}

// ServeHTTP connects a stream from the hub to an exported Service.
func (s *Site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	target, err := flow.ParsePath(r.URL.Path)
	caller, callerErr := flow.ParseCaller(r.Header.Get(flow.HeaderCaller))
	if err != nil || callerErr != nil { // also the answer to the hub's probe
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	session := r.Header.Get(flow.HeaderSession)
	refuse := func(status int, err error) {
		s.ledger.Refused(caller, target, session, err)
		stream.Refuse(w, status, err)
	}
	ctx, cut := context.WithCancelCause(context.WithoutCancel(r.Context()))
	defer cut(nil)
	// Added before the decision, so that an export that ends in between finds the connection.
	conn := &connection{caller: caller, target: target, cut: cut}
	if err := s.open.add(conn); err != nil {
		refuse(http.StatusTooManyRequests, err)
		return
	}
	defer s.open.remove(conn)
	address, err := s.admit(caller, target)
	if err != nil {
		refuse(http.StatusForbidden, err)
		return
	}
	service, err := (&net.Dialer{Timeout: flow.DialTimeout}).DialContext(ctx, "tcp", address.String())
	if err != nil {
		refuse(http.StatusBadGateway, remedy.Wrap(fmt.Errorf("the exported Service does not answer: %w", err),
			"check that it has a ready pod, and that network policies admit the site's servers"))
		return
	}
	remote, err := stream.Accept(w, r)
	if err != nil {
		_ = service.Close()
		return
	}
	s.ledger.Opened(caller, target, session)
	to, from := flow.Carry(ctx, remote, service)
	s.ledger.Closed(caller, target, to, from)
}

// admit returns the address of a Service that is exported to the caller.
func (s *Site) admit(caller flow.Caller, t flow.Target) (netip.AddrPort, error) {
	if !s.cfg.Allowed {
		return netip.AddrPort{}, errReach()
	}
	v := s.view.Load()
	if v == nil {
		return decide(nil, nil, caller, t)
	}
	if !v.exports.HasSynced() || !v.services.HasSynced() {
		return netip.AddrPort{}, errors.New("the site has not read its exports yet")
	}
	export := decode[mcsv1.ServiceExport](v, cached[unstructured.Unstructured](v.exports, t.Namespace, t.Service))
	return decide(export, cached[corev1.Service](v.services, t.Namespace, t.Service), caller, t)
}

// decide tells a caller outside the audience nothing about what exists. export and service may be nil.
func decide(export *mcsv1.ServiceExport, service *corev1.Service, caller flow.Caller, t flow.Target) (netip.AddrPort, error) {
	var audience mcs.Audience
	if export != nil {
		audience, _ = mcs.ReadExport(export) // an invalid export admits nobody, and its status says why
	}
	if caller.Site != "" && !audience.AdmitsSite(caller.Site) {
		return netip.AddrPort{}, remedy.Wrap(fmt.Errorf("site %s does not export %s/%s to %s", t.Site, t.Namespace, t.Service, caller),
			"add %s to the annotation %s of a ServiceExport there", caller.Site, mcs.ExportToSites)
	}
	if caller.Site == "" && !audience.Hub {
		return netip.AddrPort{}, remedy.Wrap(fmt.Errorf("site %s does not export %s/%s to the hub's side", t.Site, t.Namespace, t.Service),
			`give a ServiceExport there the annotation %s: "true"`, mcs.ExportToHub)
	}
	ip, _, err := addressOf(service)
	if err != nil {
		return netip.AddrPort{}, err
	}
	if !slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return isTCP(p) && p.Port == t.Port }) {
		return netip.AddrPort{}, remedy.Wrap(fmt.Errorf("the exported Service has no TCP port %d", t.Port), "use one of the Service's ports")
	}
	return netip.AddrPortFrom(ip, uint16(t.Port)), nil //nolint:gosec // a port
}

func isTCP(p corev1.ServicePort) bool { return p.Protocol == corev1.ProtocolTCP }

// addressOf returns the cluster IP of a Service, or why the Service cannot be exported.
func addressOf(service *corev1.Service) (netip.Addr, mcsv1.ServiceExportConditionReason, error) {
	if service == nil {
		return netip.Addr{}, mcsv1.ServiceExportReasonNoService,
			remedy.Wrap(errors.New("the ServiceExport has no Service"), "give it the name and namespace of the Service")
	}
	ip, err := netip.ParseAddr(service.Spec.ClusterIP)
	switch {
	case err != nil:
		err = remedy.Wrap(errors.New("the Service is headless or an ExternalName"), "export a Service that has a cluster IP")
	case service.Labels[labelImport] != "": // or this site could pass another site's Service on to anybody
		err = remedy.Wrap(errors.New("the Service belongs to a ServiceImport"), "export it at the site where it runs")
	case !slices.ContainsFunc(service.Spec.Ports, isTCP):
		err = remedy.Wrap(errors.New("the Service has no TCP port, and the hub relays only TCP"), "remove the ServiceExport")
	}
	return ip, mcsv1.ServiceExportReasonInvalidServiceType, err
}

func (s *Site) reconcileExports(ctx context.Context, v *view) error {
	s.open.recheck(func(c *connection) error {
		if c.caller == (flow.Caller{}) {
			return nil
		}
		_, err := s.admit(c.caller, c.target)
		return err
	})
	var errs []error
	for _, item := range v.exports.GetStore().List() {
		export := decode[mcsv1.ServiceExport](v, item)
		if export == nil {
			continue
		}
		_, reason, invalid := addressOf(cached[corev1.Service](v.services, export.Namespace, export.Name))
		if _, err := mcs.ReadExport(export); err != nil {
			reason, invalid = reasonInvalid, err
		}
		failed := invalid
		if failed == nil && !s.cfg.Allowed {
			failed = errReach()
		}
		conditions, changed := withConditions(export.Status.Conditions, export.Generation,
			condition(mcsv1.ServiceExportConditionValid, invalid, mcsv1.ServiceExportReasonValid, reason),
			condition(mcsv1.ServiceExportConditionReady, failed, mcsv1.ServiceExportReasonReady, mcsv1.ServiceExportReasonFailed))
		if changed {
			status := mcsv1.ServiceExportStatus{Conditions: conditions}
			errs = append(errs, v.replaceStatus(ctx, mcsv1.ServiceExportPluralName, export, status))
		}
	}
	return errors.Join(errs...)
}
