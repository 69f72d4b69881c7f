package stager

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

const (
	// silenceLimit is how long a node that Kubernetes takes for alive may hold up staging without answering. A node
	// that restarts needs less. One that runs an older version, or sits behind a firewall, never answers.
	silenceLimit = 30 * time.Second
	// refusalsLimit is how often a registry has to refuse before that counts against the release. Credentials that the
	// same release delivers take a moment to reach containerd.
	refusalsLimit = 4
)

// view is what the leader knows about the site.
type view struct {
	nodes   []*corev1.Node // sorted by name; nil until the leader is among them
	reports map[string]report
	fetches map[store.Key]*fetch
}

// report is a node's last answer.
type report struct {
	states      peer.States
	err         error // of the last call
	silentSince time.Time
}

// fetch is the state of bringing an image into the site.
type fetch struct {
	origin                *origin // as last planned
	doneBytes, totalBytes int64
	err                   error // of the last attempt
	failures, refusals    int   // in a row
	notBefore             time.Time
	cancel                func() // nil unless an attempt runs
}

// counts reports whether staging waits for a node.
func (v view) counts(node *corev1.Node, now time.Time) bool {
	r := v.reports[node.Name]
	return !peers.Dead(node) && (r.err == nil || now.Sub(r.silentSince) < silenceLimit)
}

// progress assesses one set. kubeletMayPull says that the kubelet has credentials which the stager cannot use, so that
// a registry's refusal proves nothing.
func (v view) progress(set staging.Set, kubeletMayPull bool, now time.Time) staging.Progress {
	p := staging.Progress{Complete: true}
	lack := func(img staging.Image, err error, permanent bool) {
		p.Complete = false
		if err != nil && (p.Problem == nil || (permanent && !p.Permanent)) {
			short, _, _ := strings.Cut(img.Reference, "@") // reports have one line
			p.Problem, p.Permanent = fmt.Errorf("image %s: %w", short, err), permanent
		}
	}
	var counted []store.Key
	for _, img := range set.Images {
		if img.Optional {
			continue
		}
		name, _, err := nameOf(img)
		if err != nil || v.nodes == nil {
			lack(img, err, true)
			continue
		}
		for _, node := range v.nodes {
			if !v.counts(node, now) || !couldRun(img.Pod, node) {
				continue
			}
			key := store.Key{Name: name, Arch: archOf(node)}
			var f fetch
			if known := v.fetches[key]; known != nil && slices.Contains(known.origin.sets, idOf(set)) {
				f = *known
			}
			if !slices.Contains(counted, key) {
				counted = append(counted, key)
				p.DoneBytes, p.TotalBytes = p.DoneBytes+f.doneBytes, p.TotalBytes+f.totalBytes
			}
			state := v.reports[node.Name].states[name]
			switch own := state.Problem.Err(); {
			case state.Ready, state.Missing && kubeletMayPull && errors.Is(f.err, store.ErrRefused):
			case state.Missing && set.Paused && !f.permanent(): // the last attempt may have failed with the main link
				p.Complete, p.Paused = false, true
			case state.Missing && f.err != nil:
				lack(img, f.err, f.permanent())
			case errors.Is(own, store.ErrNoSpace): // which names the node
				lack(img, own, false)
			case own != nil:
				lack(img, fmt.Errorf("node %s: %w", node.Name, own), errors.Is(own, store.ErrUnusable))
			default:
				lack(img, nil, false)
			}
		}
	}
	return p
}

func (f fetch) permanent() bool {
	return errors.Is(f.err, store.ErrUnusable) || f.refusals >= refusalsLimit
}

// lacking returns the nodes that need an image from outside the site.
func (v view) lacking(key store.Key, o *origin) []string {
	return slices.DeleteFunc(slices.Clone(o.nodes), func(node string) bool {
		// A pull would not bring back the blob of a layer that is unpacked.
		r := v.reports[node]
		return r.err != nil || !r.states[key.Name].Missing || (!o.hub && r.states[key.Name].Ready)
	})
}
