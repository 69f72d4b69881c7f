package collect

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/config"
)

const (
	asJSON  = "application/json"
	asTable = "application/json;as=Table;v=v1;g=meta.k8s.io"
	// cached lets a server without quorum answer from its cache.
	cached = "?resourceVersion=0"
)

// cluster holds the objects that several steps need.
type cluster struct {
	nodes []corev1.Node
	pods  []corev1.Pod
	err   error
}

func get[T any](ctx context.Context, n Node, path, accept string) (v T, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	data, err := n.API(ctx, path, accept)
	if err != nil {
		return v, err
	}
	err = json.Unmarshal(data, &v)
	return v, err
}

func readCluster(ctx context.Context, n Node) cluster {
	nodes, err := get[corev1.NodeList](ctx, n, "/api/v1/nodes"+cached, asJSON)
	if err != nil {
		return cluster{err: fmt.Errorf("the Kubernetes API does not answer: %w", err)}
	}
	pods, err := get[corev1.PodList](ctx, n, "/api/v1/pods"+cached, asJSON)
	return cluster{nodes: nodes.Items, pods: pods.Items, err: err}
}

// addCluster adds the site's objects: what `kubectl get -o wide` shows of them, and the status of nodes and pods.
func (b *builder) addCluster(ctx context.Context, n Node, c cluster) {
	if c.err != nil {
		b.omit("events and objects: %v", c.err)
		return
	}
	kinds := []string{"/api/v1/nodes", "/api/v1/pods", "/api/v1/services", "/api/v1/persistentvolumeclaims", "/api/v1/persistentvolumes"}
	if n.Config.Role == config.Agent {
		b.omit("events and workloads: only a server may read them")
	} else {
		list, err := get[corev1.EventList](ctx, n, "/api/v1/events"+cached, asJSON)
		b.text("cluster/events.txt", events(list.Items), b.room/8, err)
		kinds = append(kinds, "/apis/apps/v1/deployments", "/apis/apps/v1/statefulsets", "/apis/apps/v1/daemonsets",
			"/apis/batch/v1/jobs", "/apis/networking.k8s.io/v1/ingresses", "/apis/networking.k8s.io/v1/networkpolicies")
	}
	for _, kind := range kinds {
		t, err := get[metav1.Table](ctx, n, kind+cached, asTable)
		if text := table(t); err == nil && int64(len(text)) > b.room/8 {
			b.omit("cluster/%s.txt: over the size limit", path.Base(kind))
		} else {
			b.text("cluster/"+path.Base(kind)+".txt", text, b.room, err)
		}
	}
	b.json("cluster/nodes.json", nodeDetails(c.nodes), nil)
	b.json("cluster/pods.json", podDetails(c.pods), nil)
}

func table(t metav1.Table) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	row := func(cells []string) { _, _ = fmt.Fprintln(w, strings.Join(cells, "\t")) } // a Builder does not fail
	head := []string{"NAMESPACE"}
	for _, column := range t.ColumnDefinitions {
		head = append(head, strings.ToUpper(column.Name))
	}
	row(head)
	for _, r := range t.Rows {
		var object metav1.PartialObjectMetadata
		_ = json.Unmarshal(r.Object.Raw, &object) // without it, the namespace stays empty
		cells := []string{object.Namespace}
		for _, cell := range r.Cells {
			cells = append(cells, fmt.Sprint(cell))
		}
		row(cells)
	}
	_ = w.Flush()
	return out.String()
}

// events returns one line per event, the newest last.
func events(list []corev1.Event) string {
	var lines []string
	for _, e := range list {
		at := slices.MaxFunc([]time.Time{e.CreationTimestamp.Time, e.LastTimestamp.Time, e.EventTime.Time}, time.Time.Compare)
		o := e.InvolvedObject
		lines = append(lines, fmt.Sprintf("%s %s %s %s (x%d) %s\n", at.UTC().Format(time.RFC3339), e.Type, e.Reason,
			path.Join(o.Kind, o.Namespace, o.Name), max(e.Count, 1), strings.TrimSpace(e.Message)))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

type nodeDetail struct {
	Name   string            `json:"name"`
	Labels map[string]string `json:"labels"`
	Spec   corev1.NodeSpec   `json:"spec"`
	Status corev1.NodeStatus `json:"status"`
}

func nodeDetails(nodes []corev1.Node) (out []nodeDetail) {
	for _, n := range nodes {
		out = append(out, nodeDetail{n.Name, n.Labels, n.Spec, n.Status})
	}
	return out
}

type podDetail struct {
	Name       string            `json:"name"`
	Node       string            `json:"node"`
	Containers []containerDetail `json:"containers"`
	Status     corev1.PodStatus  `json:"status"`
}

type containerDetail struct {
	Name      string                      `json:"name"`
	Image     string                      `json:"image"`
	Resources corev1.ResourceRequirements `json:"resources"`
	EnvNames  []string                    `json:"envNames,omitempty"`
}

func podDetails(pods []corev1.Pod) (out []podDetail) {
	for _, pod := range pods {
		d := podDetail{Name: pod.Namespace + "/" + pod.Name, Node: pod.Spec.NodeName, Status: pod.Status}
		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			detail := containerDetail{Name: c.Name, Image: c.Image, Resources: c.Resources}
			for _, v := range c.Env {
				detail.EnvNames = append(detail.EnvNames, v.Name)
			}
			d.Containers = append(d.Containers, detail)
		}
		out = append(out, d)
	}
	return out
}
