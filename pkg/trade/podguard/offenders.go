package podguard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/trade"
)

const (
	// Each relapse stalls sales again, so the wait of a replacement doubles.
	firstHold, longestHold = 2 * time.Minute, 4 * time.Hour
	forgetAfter            = 24 * time.Hour
	publishEvery           = 2 * time.Second
	// cacheLag is how long the kubelet may know a pod before the node's cache does.
	cacheLag = 5 * time.Second
	// mostNamed keeps the verdict readable.
	mostNamed = 3
)

// revision identifies the pods of one template, so that a release with a fix starts at once.
type revision struct {
	owner types.UID
	hash  string // of StatefulSets and DaemonSets; a Deployment has a ReplicaSet for each template
}

func revisionOf(pod *corev1.Pod) revision {
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return revision{owner.UID, pod.Labels[appsv1.ControllerRevisionHashLabelKey]}
	}
	return revision{owner: pod.UID}
}

type offence struct {
	deed    string // "saturated the disk"
	spared  string // why the pod's workload is not held; see whySpared
	evicted bool   // by the kubelet, even if spared
}

// offender is the last offence of a revision on this node.
type offender struct {
	text  string
	until time.Time // of the report, and of the hold
	held  bool
	holds int
}

// after returns the record that follows an offence. Replicas that offend together count as one relapse.
func (o offender) after(pod *corev1.Pod, node string, what offence, now time.Time) offender {
	next := offender{until: now.Add(firstHold), held: what.spared == "", holds: o.holds}
	next.text = fmt.Sprintf("pod %s %s of %s", nameOf(pod), what.deed, node)
	switch {
	case next.held && o.held && now.Before(o.until):
		next.until = o.until
	case next.held:
		next.until, next.holds = now.Add(retry.Exact(firstHold, longestHold, o.holds)), o.holds+1
	case what.evicted:
		next.text += " and was evicted"
		return next
	default:
		next.text += ", but " + what.spared + " and runs on"
		return next
	}
	next.text += " and was evicted; no replacement starts there before " + next.until.UTC().Format(time.TimeOnly) + " UTC"
	return next
}

// Leaked records a pod that the kubelet evicts as the clear cause of a shortage.
func (g *Guard) Leaked(pod *corev1.Pod, resource corev1.ResourceName, used int64) {
	what := offence{spared: g.whySpared(pod), evicted: true}
	switch resource {
	case corev1.ResourceEphemeralStorage:
		what.deed = "filled " + prose.Bytes(used) + " of the disk"
	case "inodes":
		what.deed = fmt.Sprintf("took %d inodes of the disk", used)
	default:
		return // memory and processes are free again at once, and the kubelet's event names the pod
	}
	g.record(pod, what)
}

func (g *Guard) record(pod *corev1.Pod, what offence) {
	g.mu.Lock()
	key := revisionOf(pod)
	last := g.offenders[key]
	next := last.after(pod, g.cfg.Node, what, time.Now())
	g.offenders[key] = next
	g.mu.Unlock()
	if next.text == last.text && time.Now().Before(last.until) {
		return
	}
	g.event(pod, corev1.EventTypeWarning, "DiskOverloaded", next.text+"; "+trade.DiskOverloadRemedy)
	go g.cfg.Log.Warn("a pod overloads the disk", "what", next.text) // the log may be on that disk
}

// AwaitStart blocks while the containers of a pod must not start. A refusal would not do, because the pod's controller
// would create pods in a tight loop.
func (g *Guard) AwaitStart(ctx context.Context, uid types.UID) {
	for began := time.Now(); g.holds(uid, time.Since(began) < cacheLag) && retry.Sleep(ctx, time.Second); {
	}
}

func (g *Guard) holds(uid types.UID, mayBeNew bool) bool {
	held := g.current()
	maps.DeleteFunc(held, func(_ revision, o offender) bool { return !o.held })
	if len(held) == 0 || g.cfg.Kubelet.Stopping(uid) {
		return false
	}
	pods := g.allPods()
	i := slices.IndexFunc(pods, func(pod *corev1.Pod) bool { return pod.UID == uid })
	if i < 0 {
		return mayBeNew
	}
	return held[revisionOf(pods[i])].held && g.whySpared(pods[i]) == ""
}

// current returns a copy of the records that have not expired.
func (g *Guard) current() map[revision]offender {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.offenders, func(_ revision, o offender) bool { return time.Since(o.until) > forgetAfter })
	current := maps.Clone(g.offenders)
	maps.DeleteFunc(current, func(_ revision, o offender) bool { return time.Since(o.until) >= 0 })
	return current
}

// texts describes the offenders of which a pod still exists.
func (g *Guard) texts() (texts []string) {
	for key, o := range g.current() {
		if slices.ContainsFunc(g.allPods(), func(pod *corev1.Pod) bool { return revisionOf(pod) == key }) {
			texts = append(texts, o.text)
		}
	}
	slices.Sort(texts)
	return texts
}

// Problems is for the node's status.
func (g *Guard) Problems() (problems []error) {
	for _, text := range g.texts() {
		problems = append(problems, remedy.Wrap(errors.New(text), trade.DiskOverloadRemedy))
	}
	return problems
}

// publish compares with the Node, so that a restart also withdraws an earlier report.
func (g *Guard) publish(ctx context.Context) {
	texts := g.texts()
	text := strings.Join(texts[:min(len(texts), mostNamed)], "; ")
	self, err := g.nodes.Get(g.cfg.Node)
	if err != nil || self.Annotations[fault.DiskOverload] == text {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err = registration.Patch(ctx, g.cfg.Client, g.cfg.Node, registration.Metadata{Annotations: map[string]string{fault.DiskOverload: text}})
	if err != nil {
		g.cfg.Log.Debug("the pods that overload the disk are not published yet", "err", err)
	}
}
