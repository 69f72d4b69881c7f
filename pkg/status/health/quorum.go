package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/status"
)

// peerDownError marks a request to another server that failed because that server did not answer.
type peerDownError struct{ error }

func (e peerDownError) Unwrap() error { return e.error }

// PeerDown marks err as a failed request to another server. A report omits it when that server is known to be down.
func PeerDown(err error) error { return peerDownError{err} }

// fencedError marks what the fence reports about this node's pods while the other servers are unreachable.
type fencedError struct{ error }

func (e fencedError) Unwrap() error { return e.error }

// Fenced marks the problems of the fence, so that a report shows them as an effect of lost quorum.
func Fenced(source func() []error) func() []error {
	return func() (out []error) {
		for _, err := range source() {
			out = append(out, fencedError{err})
		}
		return out
	}
}

// sourceProblems asks every source. Lost quorum comes first, followed by its effect on pods with the same remedy.
// Failed requests to other servers are left out when the datastore already reports servers as unreachable.
func sourceProblems(sources []source, servers []status.Server) []status.Problem {
	type finding struct {
		severity status.Severity
		err      error
	}
	var findings []finding
	var noQuorum error
	for _, source := range sources {
		for _, err := range source.problems() {
			switch {
			case errors.Is(err, datastore.ErrNoQuorum):
				noQuorum = err
			case errors.Is(err, formation.ErrTwoGroups): // split brain: every change reaches only one half of the site
				findings = append(findings, finding{status.Failing, err})
			default:
				findings = append(findings, finding{source.severity, err})
			}
		}
	}
	var first, rest []status.Problem
	if noQuorum != nil {
		first = append(first, status.FromError(status.Degraded, noQuorum))
	}
	serversDown := noQuorum != nil || slices.ContainsFunc(servers, func(s status.Server) bool { return s.State == "silent" })
	for _, f := range findings {
		switch {
		case serversDown && errors.As(f.err, new(peerDownError)):
		case noQuorum != nil && errors.As(f.err, new(fencedError)):
			first = append(first, status.Problem{Severity: f.severity, Text: f.err.Error(), Remedy: remedy.Of(noQuorum)})
		default:
			rest = append(rest, status.FromError(f.severity, f.err))
		}
	}
	return append(first, rest...)
}

// HeartbeatProblems is how an agent learns that its site has no quorum: a server without quorum still answers reads,
// but no longer stores the kubelet's Lease.
func (c Cluster) HeartbeatProblems(ctx context.Context) []status.Problem {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if c.Kubelet == nil || c.Controller != nil {
		return nil
	}
	lease, err := c.Kubelet.CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(ctx, c.NodeName, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil {
		return nil // Problems reports an API that does not answer
	}
	return expiredLease(lease.Spec, time.Now())
}

func expiredLease(lease coordinationv1.LeaseSpec, now time.Time) []status.Problem {
	if lease.RenewTime == nil || lease.LeaseDurationSeconds == nil {
		return nil
	}
	age := now.Sub(lease.RenewTime.Time)
	if age <= time.Duration(*lease.LeaseDurationSeconds)*time.Second {
		return nil
	}
	return []status.Problem{{
		Severity: status.Degraded,
		Text:     fmt.Sprintf("the site has not stored this node's heartbeat for %s: it may have no quorum", age.Round(time.Second)),
		Remedy:   "run `sudo atoll status` on a server; running pods are not affected",
	}}
}
