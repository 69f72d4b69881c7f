package controller

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
)

// A Secret holds 1 MiB. The limits leave room for node addresses and refusals.
const (
	maxAcceptedBytes = 512 << 10
	maxCoreDNSBytes  = 256 << 10
	maxProblems      = 10
)

// object is a SiteSettings.
type object struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              settings.Spec `json:"spec"`
	Status            status        `json:"status"`
}

type status struct {
	ObservedGeneration int64              `json:"observedGeneration"`
	Conditions         []metav1.Condition `json:"conditions,omitempty"`
}

// input is everything that the published Document depends on.
type input struct {
	object  *object // nil when there is none
	secrets settings.Secrets
	coreDNS map[string]string
	nodes   []netip.Addr

	configuredVIP netip.Addr // in force without spec.virtualIP
	newVIPFault   error      // of the address that the object would move the site to
	vipFault      error      // of the object's address, if that is in force already
}

// decide returns the Document that follows the published one, and the reasons for which the object is refused.
func decide(published settings.Document, in input, cluster settings.Cluster) (settings.Document, []settings.Problem) {
	next := settings.Document{CoreDNS: in.coreDNS, Nodes: in.nodes}
	var problems []settings.Problem
	if in.object != nil {
		next.Accepted, problems = in.object.Spec.Resolve(cluster, in.secrets)
		for _, p := range in.virtualIPProblems(published, cluster) {
			problems, next.RefusedVirtualIP = append(problems, p), settings.Refusal{Text: p.Text, Remedy: p.Remedy}
		}
		problems = append(problems, in.object.Spec.CheckNetworks(cluster, in.nodes)...)
		if size := encodedSize(next.Accepted); size > maxAcceptedBytes {
			problems = append(problems, settings.Problem{
				Text:   fmt.Sprintf("the settings and their Secrets take %d KiB, more than %d", size>>10, maxAcceptedBytes>>10),
				Remedy: "remove entries",
			})
		}
	}
	if problems = problems[:min(len(problems), maxProblems)]; len(problems) > 0 {
		next.Accepted = published.Accepted
	}
	if next.Accepted.Spec.VirtualIP == published.Accepted.Spec.VirtualIP {
		next.RefusedVirtualIP = cmp.Or(next.RefusedVirtualIP, published.RefusedVirtualIP)
	}
	if !cluster.ExternalDatastore {
		next.FormerVirtualIPs, next.ReleasedVirtualIPs = in.formerVirtualIPs(published, next.Accepted.Spec, cluster)
	}
	for _, p := range problems {
		next.Refused = append(next.Refused, settings.Refusal{
			Text: "the SiteSettings are refused, and the last good ones stay in force: " + p.String(), Remedy: p.Remedy,
		})
	}
	if err := unsupported(next.Accepted.Spec, cluster); err != nil {
		next.Refused = append(next.Refused, settings.Refusal{Text: "the SiteSettings' " + err.Error(), Remedy: remedy.Of(err)})
	}
	if size := encodedSize(in.coreDNS); size > maxCoreDNSBytes {
		next.CoreDNS = published.CoreDNS
		next.Refused = append(next.Refused, settings.Refusal{
			Text: fmt.Sprintf("ConfigMap %s is refused, and its last version stays in force: it takes %d KiB, more than %d",
				settings.CoreDNSConfigMap, size>>10, maxCoreDNSBytes>>10),
			Remedy: "keep large zones on a DNS server and forward to it",
		})
	}
	return next, problems
}

func encodedSize(v any) int {
	data, _ := json.Marshal(v) // strings, slices and maps always encode
	return len(data)
}

// statusFor follows the conventions of kstatus, by which the fleet's agent assesses an app: Stalled makes the app
// degraded at once, Reconciling keeps it progressing.
func statusFor(o *object, problems []settings.Problem, unusable error) status {
	ready := metav1.Condition{
		Type: "Ready", Status: metav1.ConditionTrue, ObservedGeneration: o.Generation,
		Reason: "Accepted", Message: "accepted and published to the nodes",
	}
	var abnormal string
	if len(problems) > 0 {
		var texts []string
		for _, p := range problems {
			texts = append(texts, p.String()+" ("+p.Remedy+")")
		}
		ready.Status, ready.Message = metav1.ConditionFalse, "refused: "+strings.Join(texts, "; ")
		ready.Reason, abnormal = "SecretMissing", "Reconciling"
		if slices.ContainsFunc(problems, func(p settings.Problem) bool { return !p.Missing }) {
			ready.Reason, abnormal = "Invalid", "Stalled"
		}
	} else if unusable != nil { // not Stalled: for a moment this may still be about the generation before
		ready.Status, ready.Reason, ready.Message, abnormal = metav1.ConditionFalse, "Unusable", unusable.Error(), "Reconciling"
	}
	conditions := slices.DeleteFunc(slices.Clone(o.Status.Conditions), func(c metav1.Condition) bool {
		return c.Type != ready.Type && c.Type != abnormal
	})
	meta.SetStatusCondition(&conditions, ready)
	if abnormal != "" {
		ready.Type, ready.Status = abnormal, metav1.ConditionTrue
		meta.SetStatusCondition(&conditions, ready)
	}
	return status{ObservedGeneration: o.Generation, Conditions: conditions}
}
