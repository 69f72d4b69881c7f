package rolling

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/pkg/status"
)

// ClusterVersion says which version of atoll the boxes of a site are to run. There is one, called VersionName. Its schema is in manifests/cluster-version.yaml.
type ClusterVersion struct {
	metav1.ObjectMeta `json:"metadata"`

	Spec   VersionSpec   `json:"spec"`
	Status VersionStatus `json:"status"`
}

// VersionName is the name of the only ClusterVersion.
const VersionName = "atoll"

// VersionAnnotation is on the node object of each box and says which version of atoll it runs. The agent of the fleet reads it too.
const VersionAnnotation = "atoll.dev/version"

// versions is the resource.
var versions = schema.GroupVersionResource{Group: "atoll.dev", Version: "v1", Resource: "clusterversions"}

// VersionSpec is what is wanted.
type VersionSpec struct {
	Version  string             `json:"version"`  // as the program says it of itself
	Programs map[string]Program `json:"programs"` // by processor, as Go calls it
}

// Program is a file of a release.
type Program struct {
	SHA256 string `json:"sha256"`
	URL    string `json:"url,omitempty"` // empty: the hub has it
}

// VersionStatus tells how far it is. Of the conditions, Ready is for people, Reconciling and Stalled are as kstatus reads them.
type VersionStatus struct {
	ObservedGeneration int64              `json:"observedGeneration,omitempty"`
	Conditions         []metav1.Condition `json:"conditions,omitempty"`
	// Programs are the last ones that were wanted, with what they unpack to: who leads next, or goes back, need not ask for it.
	Programs []Unpacked `json:"programs"` // null in a patch: what was known was wrong
	Saved    *Saved     `json:"saved,omitempty"`
	// Servers are the boxes that were servers of the site when this was last carried out.
	// In a patch, null takes them away.
	Servers []string `json:"servers"`
}

// Saved tells that the site was saved before the first server was touched, and what is to be as it was then.
type Saved struct {
	Generation int64       `json:"generation"` // of what was wanted
	Time       metav1.Time `json:"time"`
	Hub        bool        `json:"hub"` // the site was connected; false is written, too, for a merge patch keeps what it leaves out
}

// Unpacked is a program, by its file and by what runs of it.
type Unpacked struct {
	SHA256 string `json:"sha256"`
	Runs   string `json:"runs"`
}

// The conditions.
const (
	Ready       = "Ready"
	Reconciling = "Reconciling"
	Stalled     = "Stalled"
)

// hubLost is a Stalled that ends by itself when the hub answers, and its reason.
const hubLost = "HubLost"

// programsKnown is how many programs a status remembers: two versions for both processors.
const programsKnown = 4

func versionFrom(o *unstructured.Unstructured) (*ClusterVersion, error) {
	v := &ClusterVersion{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, v); err != nil {
		return nil, fmt.Errorf("read the ClusterVersion: %w", err)
	}
	return v, nil
}

// Problem is what a person may want to know of a site's ClusterVersion; nil when it is carried out, or there is none.
func Problem(ctx context.Context, api dynamic.Interface) *status.Problem {
	o, err := api.Resource(versions).Get(ctx, VersionName, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil {
		return nil
	}
	v, err := versionFrom(o)
	if err != nil {
		return nil
	}
	if c := meta.FindStatusCondition(v.Status.Conditions, Stalled); c != nil && c.Status == metav1.ConditionTrue {
		remedy := "it is not tried again until the ClusterVersion changes: correct it, or name the version before"
		if c.Reason == hubLost {
			remedy = "check the uplink to the hub: the upgrade continues when the hub answers; if other sites reach the hub, go back to the previous version"
		}
		return &status.Problem{Severity: status.Degraded, Text: fmt.Sprintf("the site is not upgraded to %s: %s", v.Spec.Version, c.Message), Remedy: remedy}
	}
	if c := meta.FindStatusCondition(v.Status.Conditions, Reconciling); c != nil && c.Status == metav1.ConditionTrue {
		return &status.Problem{Severity: status.Note, Text: fmt.Sprintf("the site is being upgraded to %s: %s", v.Spec.Version, c.Message), Remedy: "wait; the upgrade continues automatically"}
	}
	return nil
}

// settled tells whether nothing is left to do until something else is wanted.
func (v *ClusterVersion) settled() bool {
	stalled := meta.FindStatusCondition(v.Status.Conditions, Stalled)
	return v.Status.ObservedGeneration == v.Generation &&
		(meta.IsStatusConditionTrue(v.Status.Conditions, Ready) || (stalled != nil && stalled.Status == metav1.ConditionTrue && stalled.Reason != hubLost))
}

// saved is what was when the site was saved before this upgrade; nil before.
func (v *ClusterVersion) saved() *Saved {
	if v.Status.Saved == nil || v.Status.Saved.Generation != v.Generation {
		return nil
	}
	return v.Status.Saved
}

// restored tells whether other boxes than those of a site have begun to carry this out: a restore makes each box a new one.
func (v *ClusterVersion) restored(boxes []string) bool {
	begun := v.Status.ObservedGeneration == v.Generation && v.Status.Servers != nil
	return begun && !slices.ContainsFunc(boxes, func(box string) bool { return slices.Contains(v.Status.Servers, box) })
}

// set makes one of the conditions true, with a text for people, and the others false. It returns false when they were so.
func (v *ClusterVersion) set(is, text string) (changed bool) {
	changed = v.Status.ObservedGeneration != v.Generation
	v.Status.ObservedGeneration = v.Generation
	reason := map[string]string{Ready: "Upgraded", Reconciling: "Upgrading", Stalled: "Failed", hubLost: hubLost, Postponed: Postponed}[is]
	switch is {
	case hubLost:
		is = Stalled
	case Postponed:
		is = Reconciling
	}
	for _, c := range []string{Ready, Reconciling, Stalled} {
		status := metav1.ConditionFalse
		if c == is {
			status = metav1.ConditionTrue
		}
		condition := metav1.Condition{Type: c, Status: status, Reason: reason, Message: text, ObservedGeneration: v.Generation}
		changed = meta.SetStatusCondition(&v.Status.Conditions, condition) || changed
	}
	return changed
}

// learn remembers what a program unpacks to. The one that was wanted last comes first.
func (v *ClusterVersion) learn(p Unpacked) {
	others := slices.DeleteFunc(slices.Clone(v.Status.Programs), func(known Unpacked) bool { return known.SHA256 == p.SHA256 })
	v.Status.Programs = append([]Unpacked{p}, others...)
	v.Status.Programs = v.Status.Programs[:min(len(v.Status.Programs), programsKnown)]
}

func (v *ClusterVersion) statusPatch() ([]byte, error) {
	return json.Marshal(map[string]any{"status": v.Status})
}
