package gateway

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/source"
)

// conditionNodeAddresses says whether the LAN can reach a Gateway. Programmed cannot say so, because a Gateway that has
// lost a port still serves pods at its cluster IP. LoadBalancer Services have a condition of the same type.
const conditionNodeAddresses = "atoll.dev/NodeAddresses"

// statusUpdate is a status that differs from the object's.
type statusUpdate struct {
	kind   gatewayv1.Kind
	object metav1.Object
	status any
}

// statusUpdates lists Gateways last, so that the routes' statuses are current once a Gateway counts them.
func (m model) statusUpdates(exposures map[string]source.Exposure, now metav1.Time) (updates []statusUpdate) {
	add := func(kind gatewayv1.Kind, object metav1.Object, have, want any) {
		if !equality.Semantic.DeepEqual(have, want) {
			updates = append(updates, statusUpdate{kind, object, want})
		}
	}
	for _, class := range m.classes {
		add(kindGatewayClass, class, class.Status, classStatus(class, now))
	}
	for _, r := range m.routes {
		add(r.kind, r.Object, r.status, r.wantedStatus(now))
	}
	for _, g := range m.gateways {
		add(kindGateway, g.Gateway, g.Status, g.wantedStatus(exposures[g.frontendName()], now))
	}
	return updates
}

// conditions edits a copy of an object's conditions. Types that others have added stay, and so does the time of a
// condition whose status does not change.
type conditions struct {
	list       []metav1.Condition
	generation int64
	now        metav1.Time
}

func edit(list []metav1.Condition, of metav1.Object, now metav1.Time) *conditions {
	return &conditions{slices.Clone(list), of.GetGeneration(), now}
}

// maxMessageBytes is well below the CRD's limit, which a few invalid regular expressions could otherwise exceed.
const maxMessageBytes = 4096

func (c *conditions) set(name string, status metav1.ConditionStatus, reason, message string) {
	if len(message) > maxMessageBytes {
		message = strings.ToValidUTF8(message[:maxMessageBytes], "") + "..."
	}
	meta.SetStatusCondition(&c.list, metav1.Condition{
		Type: name, Status: status, Reason: reason, Message: message, ObservedGeneration: c.generation, LastTransitionTime: c.now,
	})
}

// trueUnless sets a condition whose good state is True, with its type as the reason.
func (c *conditions) trueUnless(name string, p *problem, message string) {
	if p != nil {
		c.set(name, metav1.ConditionFalse, p.reason, p.message)
	} else {
		c.set(name, metav1.ConditionTrue, name, message)
	}
}

// presentIf sets a condition that exists only while there is a problem.
func (c *conditions) presentIf(name string, p *problem) {
	if p != nil {
		c.set(name, metav1.ConditionTrue, p.reason, p.message)
	} else {
		meta.RemoveStatusCondition(&c.list, name)
	}
}

// The condition types that several kinds share.
const (
	accepted     = string(gatewayv1.GatewayConditionAccepted)
	programmed   = string(gatewayv1.GatewayConditionProgrammed)
	resolvedRefs = string(gatewayv1.ListenerConditionResolvedRefs)
)

func classStatus(class *gatewayv1.GatewayClass, now metav1.Time) gatewayv1.GatewayClassStatus {
	c := edit(class.Status.Conditions, class, now)
	c.trueUnless(accepted, refuseClass(class), "")
	return gatewayv1.GatewayClassStatus{Conditions: c.list, SupportedFeatures: supportedFeatures()}
}

func (g *gateway) wantedStatus(exposure source.Exposure, now metav1.Time) gatewayv1.GatewayStatus {
	var status gatewayv1.GatewayStatus
	var unassigned *problem
	if len(exposure.Addresses) == 0 {
		unassigned = newProblem(gatewayv1.GatewayReasonAddressNotAssigned,
			cmp.Or(exposure.Problem, "no node listens for the Gateway yet"))
	}
	for _, a := range exposure.Addresses[:min(len(exposure.Addresses), maxAddresses)] {
		status.Addresses = append(status.Addresses, gatewayv1.GatewayStatusAddress{Type: ptr.To(gatewayv1.IPAddressType), Value: a.String()})
	}
	var faults []string
	for _, l := range g.listeners {
		status.Listeners = append(status.Listeners, l.wantedStatus(g, unassigned, now))
		if p := l.fault(); p != nil {
			faults = append(faults, fmt.Sprintf("listener %s: %s", l.Name, p.message))
		}
	}
	c := edit(g.Status.Conditions, g, now)
	refusal, notServed := g.refusal, unassigned
	invalid := newProblem(gatewayv1.GatewayReasonListenersNotValid, strings.Join(faults, "; "))
	if !slices.ContainsFunc(g.listeners, func(l *listener) bool { return l.refusal == nil }) {
		refusal = cmp.Or(refusal, invalid)
	}
	if refusal == nil && len(faults) > 0 {
		c.set(accepted, metav1.ConditionTrue, invalid.reason, invalid.message)
	} else {
		c.trueUnless(accepted, refusal, g.remark())
	}
	if len(faults) == len(g.listeners) {
		notServed = newProblem(gatewayv1.GatewayReasonInvalid, cmp.Or(refusal, invalid).message)
	}
	var conflict string
	unreachable := notServed
	if exposure.Conflict != "" {
		conflict = "reachable only inside the cluster: " + exposure.Conflict
		unreachable = newProblem("PortTaken", conflict)
	}
	c.trueUnless(programmed, notServed, conflict)
	if unreachable != nil {
		c.set(conditionNodeAddresses, metav1.ConditionFalse, unreachable.reason, unreachable.message)
	} else {
		c.set(conditionNodeAddresses, metav1.ConditionTrue, "Assigned", "reachable from the LAN")
	}
	status.Conditions = c.list
	return status
}

// maxAddresses is the CRD's limit. The VIP comes first.
const maxAddresses = 16

func (g *gateway) remark() string {
	if i := g.Spec.Infrastructure; i != nil && len(i.Labels)+len(i.Annotations) > 0 {
		return "spec.infrastructure has no effect: the proxy runs on the nodes, without pods or a load balancer"
	}
	return ""
}

// fault says why the listener serves no request.
func (l *listener) fault() *problem {
	if len(l.kinds) == 0 {
		return cmp.Or(l.refusal, l.kindProblem)
	}
	return cmp.Or(l.refusal, l.certificateProblem)
}

func (l *listener) wantedStatus(g *gateway, unassigned *problem, now metav1.Time) gatewayv1.ListenerStatus {
	status := gatewayv1.ListenerStatus{Name: l.Name, AttachedRoutes: l.attachedRoutes, SupportedKinds: []gatewayv1.RouteGroupKind{}}
	for _, kind := range l.kinds {
		status.SupportedKinds = append(status.SupportedKinds, gatewayv1.RouteGroupKind{Group: ptr.To[gatewayv1.Group](gatewayv1.GroupName), Kind: kind})
	}
	if i := slices.IndexFunc(g.Status.Listeners, func(s gatewayv1.ListenerStatus) bool { return s.Name == l.Name }); i >= 0 {
		status.Conditions = g.Status.Listeners[i].Conditions
	}
	var notServed *problem
	switch fault := l.fault(); {
	case fault != nil && fault.reason == reasonPending:
		notServed = fault
	case fault != nil:
		notServed = newProblem(gatewayv1.ListenerReasonInvalid, fault.message)
	case unassigned != nil:
		notServed = newProblem(reasonPending, unassigned.message)
	}
	c := edit(status.Conditions, g, now)
	c.trueUnless(accepted, l.refusal, "")
	c.trueUnless(resolvedRefs, cmp.Or(l.certificateProblem, l.kindProblem), "")
	c.trueUnless(programmed, notServed, "")
	c.presentIf(string(gatewayv1.ListenerConditionConflicted), l.conflict)
	c.presentIf(string(gatewayv1.ListenerConditionOverlappingTLSConfig), l.overlap)
	status.Conditions = c.list
	return status
}

// wantedStatus keeps the entries of other controllers, and the order of all, so that two controllers never take turns
// rewriting the list.
func (r *anyRoute) wantedStatus(now metav1.Time) gatewayv1.RouteStatus {
	status := gatewayv1.RouteStatus{Parents: []gatewayv1.RouteParentStatus{}}
	missing := slices.Clone(r.parents)
	for _, entry := range r.status.Parents {
		if entry.ControllerName != ControllerName {
			status.Parents = append(status.Parents, entry)
		} else if i := slices.IndexFunc(missing, func(p parent) bool { return reflect.DeepEqual(p.ref, entry.ParentRef) }); i >= 0 {
			status.Parents = append(status.Parents, r.parentStatus(missing[i], entry.Conditions, now))
			missing = slices.Delete(missing, i, i+1)
		}
	}
	for _, p := range missing {
		status.Parents = append(status.Parents, r.parentStatus(p, nil, now))
	}
	return status
}

func (r *anyRoute) parentStatus(p parent, before []metav1.Condition, now metav1.Time) gatewayv1.RouteParentStatus {
	var partial *problem
	if p.refusal == nil && len(r.compiled.invalid) > 0 { // Gateway API prescribes the first two words
		partial = newProblem(gatewayv1.RouteReasonUnsupportedValue, "Dropped Rule "+strings.Join(r.compiled.invalid, "; "))
	}
	c := edit(before, r, now)
	c.trueUnless(accepted, p.refusal, "")
	c.trueUnless(resolvedRefs, r.compiled.unresolved, "")
	c.presentIf(string(gatewayv1.RouteConditionPartiallyInvalid), partial)
	return gatewayv1.RouteParentStatus{ParentRef: p.ref, ControllerName: ControllerName, Conditions: c.list}
}
