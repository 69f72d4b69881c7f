package stager

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	corev1 "k8s.io/api/core/v1"
	corev1helpers "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

// plan is where the wanted images belong.
type plan struct {
	assignments map[string]peer.Assignment // by node; every node has one
	origins     map[store.Key]*origin
}

// origin is how an image gets into the site for one architecture.
type origin struct {
	hub     bool
	pull    bool // some use allows a pull from the registry
	needed  bool // by the current or the last good release
	secrets []corev1.Secret
	sets    []string // that name the image
	nodes   []string // that could run the image, sorted
}

// nameOf returns the name under which nodes hold an image, and the tag in its reference, if any.
func nameOf(img staging.Image) (name, tag store.Name, err error) {
	name, tag, err = store.ParseName(img.Reference)
	if err == nil && img.Digest != "" {
		var d digest.Digest
		d, err = digest.Parse(img.Digest)
		name = name.At(d)
	}
	if err != nil {
		return "", "", remedy.Wrap(fmt.Errorf("%w: %w", store.ErrUnusable, err), "correct the image's name in the app")
	}
	return name, tag, nil
}

// couldRun reports whether a pod could ever be scheduled to a node. It ignores the taints of passing conditions, since
// a node that is cordoned or under pressure today has to take over tomorrow.
func couldRun(pod *corev1.PodSpec, node *corev1.Node) bool {
	if pod == nil {
		return true
	}
	if pod.NodeName != "" {
		return pod.NodeName == node.Name
	}
	if ok, _ := nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: *pod}).Match(node); !ok { // an invalid term matches nothing
		return false
	}
	lasting := func(t *corev1.Taint) bool {
		return t.Effect != corev1.TaintEffectPreferNoSchedule && !strings.HasPrefix(t.Key, "node.kubernetes.io/")
	}
	_, repelled := corev1helpers.FindMatchingUntoleratedTaint(klog.Logger{}, node.Spec.Taints, pod.Tolerations, lasting, true)
	return !repelled
}

func archOf(node *corev1.Node) string {
	return cmp.Or(node.Status.NodeInfo.Architecture, node.Labels[corev1.LabelArchStable], store.Arch)
}

// makePlan assigns images to nodes, which are sorted by name. leader is the node that fetches from the hub.
func makePlan(sets []staging.Set, nodes []*corev1.Node, leader string) plan {
	sets = slices.Clone(sets)
	slices.SortStableFunc(sets, func(a, b staging.Set) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.App, b.App), cmp.Compare(a.Bundle, b.Bundle))
	})
	tags := tagsOf(sets)
	p := plan{assignments: map[string]peer.Assignment{}, origins: map[store.Key]*origin{}}
	var fromHub []store.Key
	for _, node := range nodes {
		var a peer.Assignment
		for _, set := range sets {
			for _, img := range set.Images {
				name, _, err := nameOf(img)
				if err != nil || !couldRun(img.Pod, node) {
					continue
				}
				key := store.Key{Name: name, Arch: archOf(node)}
				o := cmp.Or(p.origins[key], &origin{})
				p.origins[key] = o
				if img.Digest != "" && !o.hub {
					o.hub, fromHub = true, append(fromHub, key)
				}
				o.add(set, img, node.Name)
				i := slices.IndexFunc(a.Images, func(other peer.Image) bool { return other.Name == name })
				if i < 0 {
					i, a.Images = len(a.Images), append(a.Images, peer.Image{Name: name, Tags: tags[name]})
				}
				if set.Role != staging.Staging && !img.Optional {
					a.Images[i].Needed, o.needed = true, true
				}
			}
		}
		p.assignments[node.Name] = a
	}
	if a, ok := p.assignments[leader]; ok {
		a.Relayed = slices.DeleteFunc(fromHub, func(k store.Key) bool { return slices.Contains(p.origins[k].nodes, leader) })
		if len(a.Relayed) == 0 {
			a.Relayed = nil // as it is after JSON
		}
		p.assignments[leader] = a
	}
	return p
}

func idOf(set staging.Set) string { return set.App + " " + set.Bundle }

// renews reports whether o has a set or a secret that old lacks, which deserves a fresh try at a refused image.
func (o *origin) renews(old *origin) bool {
	return !reflect.DeepEqual(o.secrets, old.secrets) ||
		slices.ContainsFunc(o.sets, func(id string) bool { return !slices.Contains(old.sets, id) })
}

func (o *origin) add(set staging.Set, img staging.Image, node string) {
	if !slices.Contains(o.sets, idOf(set)) {
		o.sets = append(o.sets, idOf(set))
	}
	o.pull = o.pull || !img.NeverPull
	if !slices.Contains(o.nodes, node) {
		o.nodes = append(o.nodes, node)
	}
	for _, secret := range img.PullSecrets {
		if !slices.ContainsFunc(o.secrets, func(s corev1.Secret) bool { return reflect.DeepEqual(s, secret) }) {
			o.secrets = append(o.secrets, secret)
		}
	}
}

// tagsOf returns for each digest the tags that stand for it. The first of the sorted sets that names a tag decides. A
// tag that some pod uses without a digest stands for whatever its registry has said.
func tagsOf(sets []staging.Set) map[store.Name][]store.Name {
	meaning := map[store.Name]store.Name{}
	for _, set := range sets {
		for _, img := range set.Images {
			if name, tag, err := nameOf(img); err == nil && tag != "" && (name == tag || meaning[tag] == "") {
				meaning[tag] = name
			}
		}
	}
	tags := map[store.Name][]store.Name{}
	for tag, name := range meaning {
		if name != tag {
			tags[name] = append(tags[name], tag)
			slices.Sort(tags[name])
		}
	}
	return tags
}
