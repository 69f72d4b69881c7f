// Package health judges an app's objects and health rules, and names the cause of a failure. The checks change nothing
// in the cluster.
package health

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/expression"
)

// Verdict is how an app is doing: the worst of its objects and rules.
type Verdict struct {
	State wire.State // healthy, progressing or degraded
	Text  string
}

// Worse keeps the worse of two verdicts, the first of equals.
func (v Verdict) Worse(o Verdict) Verdict {
	rank := map[wire.State]int{wire.StateHealthy: 0, wire.StateProgressing: 1, wire.StateDegraded: 2}
	if rank[o.State] > rank[v.State] {
		return o
	}
	return v
}

// withoutStatus are kinds that are well as soon as they are there; nobody has to look at ten thousand of them.
var withoutStatus = map[string]bool{
	"/ConfigMap": true, "/Secret": true, "/ServiceAccount": true, "/LimitRange": true, "/ResourceQuota": true, "/Endpoints": true,
	"rbac.authorization.k8s.io/Role": true, "rbac.authorization.k8s.io/RoleBinding": true, "rbac.authorization.k8s.io/ClusterRole": true,
	"rbac.authorization.k8s.io/ClusterRoleBinding": true, "networking.k8s.io/NetworkPolicy": true, "networking.k8s.io/IngressClass": true,
	"storage.k8s.io/StorageClass": true, "scheduling.k8s.io/PriorityClass": true, "node.k8s.io/RuntimeClass": true,
	"policy/PodDisruptionBudget": true, "discovery.k8s.io/EndpointSlice": true,
}

const defaultDeadline = 5 * time.Minute

// Findings are what the objects and the rules of an app say.
type Findings struct {
	Objects, rules []Verdict
	times          []time.Duration // that the rules may take
	Pulls          bool            // a pod waits for its image
	Starting       []cluster.Ref   // objects that may run pods and are not healthy; routes and settings do not count
}

// Check looks at an app. Its objects and rules may take most unless a rule says otherwise.
func Check(ctx context.Context, c *cluster.Cluster, refs []cluster.Ref, rules []wire.HealthRule, most time.Duration) (f Findings) {
	var addresses []Verdict // named last: without ready pods a Service may have no address, and the pods know why
	for _, r := range refs {
		if withoutStatus[r.Group+"/"+r.Kind] {
			continue
		}
		v, pulls := OfObject(ctx, c, r)
		if r.Kind == "Service" || r.Kind == "Ingress" || r.Kind == "APIService" {
			addresses = append(addresses, v)
			continue
		}
		f.Objects, f.Pulls = append(f.Objects, v), f.Pulls || pulls
		passive := r.Group == "gateway.networking.k8s.io" || (r.Group == "atoll.dev" && r.Kind != "ClusterVersion")
		if v.State != wire.StateHealthy && !passive {
			f.Starting = append(f.Starting, r)
		}
	}
	f.Objects = append(f.Objects, addresses...)
	for _, rule := range rules {
		if rule.Metrics != nil { // package metrics judges these, once everything else is healthy
			continue
		}
		f.rules, f.times = append(f.rules, ruleHealth(ctx, c, rule)), append(f.times, cmp.Or(rule.Timeout, most))
	}
	return f
}

// Verdict sums them up. late says whether a time that the app may take is over.
func (f Findings) Verdict(most time.Duration, late func(time.Duration) bool) Verdict {
	objects := Verdict{State: wire.StateHealthy}
	for _, v := range f.Objects {
		objects = objects.Worse(inTime(v, late(most)))
	}
	v := objects
	for i, rule := range f.rules {
		v = v.Worse(inTime(rule, late(f.times[i])))
	}
	if v != objects && objects.Text != "" && !strings.Contains(v.Text, objects.Text) { // they are why the rule does not hold
		v.Text = objects.Text + "; " + v.Text
	}
	return v
}

// inTime makes what takes too long a failure.
func inTime(v Verdict, late bool) Verdict {
	if v.State == wire.StateProgressing && late {
		v.State = wire.StateDegraded
	}
	return v
}

// OfObject judges an object. pulls tells that a pod of it waits for its image.
func OfObject(ctx context.Context, c *cluster.Cluster, r cluster.Ref) (v Verdict, pulls bool) {
	o, err := c.Get(ctx, r.GVK(), r.Namespace, r.Name)
	if err != nil {
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s cannot be read: %s", r, message.Shorten(err))}, false
	}
	if o == nil {
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s is not there", r)}, false
	}
	if cluster.Marked(unjudged, o) {
		return Verdict{State: wire.StateHealthy}, false
	}
	v = judgeKind(ctx, c, r, o, Judge(r, o))
	if v.State != wire.StateHealthy && r.HasPods() && o.GetDeletionTimestamp() == nil {
		var text string
		if text, pulls = PodTrouble(ctx, c, o); text != "" {
			v.Text = fmt.Sprintf("%s: %s", r, text)
		}
	}
	return v, pulls
}

// Judge is what the object says of itself.
func Judge(r cluster.Ref, o *unstructured.Unstructured) Verdict {
	result, err := status.Compute(o)
	if err != nil {
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s: %v", r, err)}
	}
	text := fmt.Sprintf("%s: %s", r, strings.TrimSuffix(result.Message, "."))
	switch result.Status {
	case status.CurrentStatus:
		if isOrder(r) && !isObserved(o) { // to kstatus it is well until somebody says something else
			return Verdict{wire.StateProgressing, fmt.Sprintf("%s: the site has not begun with it", r)}
		}
		if r.Group == "batch" && r.Kind == "Job" && !isComplete(o) { // to kstatus it is well as soon as it runs
			return Verdict{wire.StateProgressing, text}
		}
		return Verdict{State: wire.StateHealthy}
	case status.FailedStatus:
		// All that a Deployment says by this is that its time is over, and that runs on while a site has no power. The app's time counts.
		if r.Group == "apps" && r.Kind == "Deployment" {
			break
		}
		return Verdict{wire.StateDegraded, text}
	}
	return Verdict{wire.StateProgressing, text}
}

// isObserved tells whether an object has a status.
func isObserved(o *unstructured.Unstructured) bool {
	generation, there, err := unstructured.NestedInt64(o.Object, "status", "observedGeneration")
	return err == nil && there && generation == o.GetGeneration()
}

// isComplete tells whether a Job has done its work.
func isComplete(job *unstructured.Unstructured) bool {
	o, err := status.GetObjectWithConditions(job.Object)
	return err == nil && slices.ContainsFunc(o.Status.Conditions, func(c status.BasicCondition) bool {
		return c.Type == string(batchv1.JobComplete) && c.Status == corev1.ConditionTrue
	})
}

func ruleHealth(ctx context.Context, c *cluster.Cluster, rule wire.HealthRule) Verdict {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var v Verdict
	switch {
	case rule.CEL != nil:
		v = celHealth(ctx, c, *rule.CEL)
	case rule.HTTP != nil:
		v = httpHealth(ctx, c, *rule.HTTP)
	case rule.Job != nil:
		v, _ = OfObject(ctx, c, cluster.Ref{Group: "batch", Version: "v1", Kind: "Job", Namespace: rule.Job.Namespace, Name: rule.Job.Name})
	}
	if v.State != wire.StateHealthy {
		v.Text = "rule " + rule.Name + ": " + v.Text
	}
	return v
}

func celHealth(ctx context.Context, c *cluster.Cluster, rule wire.CELRule) Verdict {
	gv, err := schema.ParseGroupVersion(rule.APIVersion)
	if err != nil {
		return Verdict{wire.StateDegraded, err.Error()}
	}
	name := rule.Kind + "/" + rule.Name
	o, err := c.Get(ctx, gv.WithKind(rule.Kind), rule.Namespace, rule.Name)
	if apierrors.IsForbidden(err) {
		return Verdict{wire.StateProgressing, name + ": " + message.Shorten(err)}
	}
	if err != nil || o == nil {
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s is not there", name)}
	}
	return celVerdict(ctx, rule, name, o.Object)
}

// celVerdict is the rule's word on an object. A field that is not there yet is a reason to wait.
func celVerdict(ctx context.Context, rule wire.CELRule, name string, object map[string]any) Verdict {
	if rule.Failed != "" {
		failed, err := expression.Compile(rule.Failed)
		if err != nil {
			return Verdict{wire.StateDegraded, err.Error()}
		}
		if is, err := failed.Holds(ctx, object); err == nil && is {
			return Verdict{wire.StateDegraded, fmt.Sprintf("%s has failed", name)}
		}
	}
	healthy, err := expression.Compile(rule.Healthy)
	if err != nil {
		return Verdict{wire.StateDegraded, err.Error()}
	}
	switch is, err := healthy.Holds(ctx, object); {
	case err != nil:
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s: %v", name, err)}
	case !is:
		return Verdict{wire.StateProgressing, fmt.Sprintf("%s is not healthy yet", name)}
	}
	return Verdict{State: wire.StateHealthy}
}

// atAddress is how long the address of a Service may take to answer before one of its pods is asked from inside.
const atAddress = time.Second

// httpHealth asks a Service at its address and, where nothing answers, one of its pods from inside. A NetworkPolicy that lets in pods alone drops
// what comes from this node for a pod of another one, which says nothing about the app.
func httpHealth(ctx context.Context, c *cluster.Cluster, rule wire.HTTPRule) Verdict {
	name := fmt.Sprintf("http to %s/%s", rule.Namespace, rule.Service)
	var service corev1.Service
	if err := c.Client.Get(ctx, client.ObjectKey{Namespace: rule.Namespace, Name: rule.Service}, &service); apierrors.IsForbidden(err) {
		return Verdict{wire.StateProgressing, name + ": " + message.Shorten(err)}
	} else if err != nil {
		return Verdict{wire.StateProgressing, name + ": there is no such Service"}
	}
	if net.ParseIP(service.Spec.ClusterIP) == nil {
		return Verdict{wire.StateDegraded, name + ": the Service has no address of its own"}
	}
	url := "http://" + net.JoinHostPort(service.Spec.ClusterIP, strconv.Itoa(rule.Port)) + "/" + strings.TrimPrefix(rule.Path, "/")
	short, cancel := context.WithTimeout(ctx, atAddress)
	defer cancel()
	v, answered := ask(short, &http.Transport{}, name, url, rule)
	if answered {
		return v
	}
	if pods := readyPods(ctx, c, &service, rule.Port); len(pods) > 0 {
		v, _ = ask(ctx, pods[rand.IntN(len(pods))], name, url, rule) // the next look may meet another
	}
	return v
}

// readyPods are the ways into the pods that a port of a Service leads to.
func readyPods(ctx context.Context, c *cluster.Cluster, service *corev1.Service, port int) (ways []podPort) {
	i := slices.IndexFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return int(p.Port) == port })
	var list discoveryv1.EndpointSliceList
	if i < 0 || c.Client.List(ctx, &list, client.InNamespace(service.Namespace), client.MatchingLabels{discoveryv1.LabelServiceName: service.Name}) != nil {
		return nil
	}
	for _, s := range list.Items {
		for _, p := range s.Ports {
			if p.Port == nil || ptr.Deref(p.Name, "") != service.Spec.Ports[i].Name {
				continue
			}
			for _, e := range s.Endpoints {
				if ptr.Deref(e.Conditions.Ready, true) && e.TargetRef != nil && e.TargetRef.Kind == "Pod" {
					ways = append(ways, podPort{c.Config, e.TargetRef.Namespace, e.TargetRef.Name, *p.Port})
				}
			}
		}
	}
	return ways
}

// ask sends the request of a rule and judges the answer, if there is one.
func ask(ctx context.Context, way http.RoundTripper, name, url string, rule wire.HTTPRule) (v Verdict, answered bool) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return Verdict{wire.StateDegraded, name + ": " + err.Error()}, false
	}
	r.Host, r.Close = rule.Service+"."+rule.Namespace, true
	web := &http.Client{Transport: way, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	answer, err := web.Do(r)
	if err != nil {
		return Verdict{wire.StateProgressing, name + ": no answer"}, false // the text of the error has ports that change
	}
	defer answer.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(answer.Body, 64<<10))
	good := answer.StatusCode == rule.Status || (rule.Status == 0 && answer.StatusCode >= 200 && answer.StatusCode < 300)
	if !good {
		return Verdict{wire.StateProgressing, name + ": answers " + answer.Status}, true
	}
	return Verdict{State: wire.StateHealthy}, true
}

// Deadline is how long an app may take.
func Deadline(p wire.Progress) time.Duration {
	if p.Deadline > 0 {
		return p.Deadline
	}
	return defaultDeadline
}

// Works tells whether an app does what it should. Objects that a guard keeps are in nobody's way.
func Works(s wire.State) bool { return s == wire.StateHealthy || s == wire.StateHeld }

// Serves reports whether other apps may rely on an app. A breached metric rule is no reason to keep them waiting: the
// app's objects and other rules are healthy, or the verdict would not be in its status.
func Serves(st wire.AppStatus) bool { return Works(st.State) || st.Metrics() == wire.MetricsBreached }
