// Package preflight finds the workloads whose pods could not start again, without restarting any.
//
// A scan checks references, admission and quotas. It reads from the API server's cache and keeps no object, so no
// Secret stays in memory. Its only writes are dry runs, which the audit log records; admission.go keeps them rare.
package preflight

import (
	"context"
	"fmt"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
)

// Object names an object as "Secret/pos/db" or "PriorityClass/high".
type Object string

// ObjectOf takes an empty namespace for a cluster-scoped object.
func ObjectOf(kind, namespace, name string) Object {
	if namespace == "" {
		return Object(kind + "/" + name)
	}
	return Object(kind + "/" + namespace + "/" + name)
}

// Trouble is one reason why the pods of one workload could not start again.
type Trouble struct {
	// ID stays the same while the trouble lasts. All refusals of a workload share one ID, because the API server
	// reports only the first.
	ID           string
	Workload     Object
	Text, Remedy string
	// Causes are the objects whose change can have brought the trouble, the likeliest first. One without a name stands
	// for all of its kind in the namespace.
	Causes []Object
	// Running is false if the workload has no running pod, so that its own health shows the trouble already.
	Running bool
	// Unneeded is set if the workload is labelled as not needed to trade.
	Unneeded bool
}

// Report is the result of a scan.
type Report struct {
	Troubles []Trouble
	// Undecided has the IDs of possible troubles whose dry run got no answer.
	Undecided []string
	// Stamps has an entry for each existing object that the result depends on.
	Stamps map[Object]Stamp
}

// Checker scans one site. It is safe for concurrent use.
type Checker struct {
	kube     kubernetes.Interface
	metadata metadata.Interface

	mu      sync.Mutex
	answers map[Object]answer // by workload
}

// New makes no request.
func New(cfg *rest.Config) (*Checker, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.QPS, cfg.UserAgent, cfg.WarningHandler = -1, "atoll-preflight", rest.NoWarnings{}
	kube, err := kubernetes.NewForConfig(cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	md, err := metadata.NewForConfig(cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to the site's API: %w", err)
	}
	return &Checker{kube: kube, metadata: md, answers: map[Object]answer{}}, nil
}

// scan is the state of one call of Scan.
type scan struct {
	*Checker
	Report
	rules
	workloads []*workload
	targets   map[Object]*target
}

// Scan checks all workloads outside the kube-* namespaces. It repeats at least the dry runs that are older than maxAge.
func (c *Checker) Scan(ctx context.Context, maxAge time.Duration) (*Report, error) {
	s := &scan{Checker: c, Report: Report{Stamps: map[Object]Stamp{}}, targets: map[Object]*target{}}
	for _, step := range []func(context.Context) error{s.readNamespaces, s.readPolicies, s.readWorkloads, s.checkReferences} {
		if err := step(ctx); err != nil {
			return nil, fmt.Errorf("check whether pods could start again: %w", err)
		}
	}
	s.checkAdmission(ctx, maxAge)
	return new(s.Report), nil // a copy, so that the pods are not kept alive
}

func (s *scan) add(w *workload, t Trouble) {
	t.Workload, t.Running, t.Unneeded = w.object, w.running(), w.unneeded()
	if w.outdated { // otherwise pods have started from this template, so the template is not the cause
		t.Causes = append(t.Causes, w.object)
	}
	s.Troubles = append(s.Troubles, t)
}

func cached() metav1.ListOptions { return metav1.ListOptions{ResourceVersion: "0"} }
