// Package unfit reads and writes the marks on the Node of a server that is set aside.
//
// The taint alone says that the server is set aside, so that a person can end that by removing the taint. The
// annotation of the same name explains it.
package unfit

import (
	"encoding/json"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/failover/fitness"
)

// Key names the taint and the annotation.
const Key = "atoll.dev/unfit"

// SilentKey names the annotation of a server that has not been heard for a second. Its value means nothing.
const SilentKey = "atoll.dev/silent"

// Silent reports whether a server has that annotation.
func Silent(node *corev1.Node) bool { return node.Annotations[SilentKey] != "" }

// Mark is the annotation's value. It crosses releases: add fields, and never change what one means.
type Mark struct {
	Cause  string `json:"cause"`
	Remedy string `json:"remedy,omitempty"`
	// Held says why the server's pods stay although they should move.
	Held string `json:"held,omitempty"`
	// Order names the pods that the server must stop before they run elsewhere.
	Order fitness.Order `json:"order,omitzero"`
	// Leaving has the UIDs of the pods that move without that.
	Leaving []string `json:"leaving,omitempty"`
}

// Encode returns the annotation's value.
func (m Mark) Encode() string {
	text, _ := json.Marshal(m) // strings always encode
	return string(text)
}

// Taint keeps new pods off a server that is set aside.
func Taint() corev1.Taint { return corev1.Taint{Key: Key, Effect: corev1.TaintEffectNoSchedule} }

// VacatedTaint says that the server has stopped the pods of its order. Kubernetes and the volume controller release
// volumes by this key. The effect NoSchedule leaves the pods alone that could run nowhere else.
func VacatedTaint() corev1.Taint {
	return corev1.Taint{Key: corev1.TaintNodeOutOfService, Value: "atoll", Effect: corev1.TaintEffectNoSchedule}
}

func has(node *corev1.Node, taint corev1.Taint) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) && t.Value == taint.Value })
}

// Aside reports whether a server is set aside.
func Aside(node *corev1.Node) bool { return has(node, Taint()) }

// Vacated reports whether a server is set aside, and has stopped the pods of its order.
func Vacated(node *corev1.Node) bool { return has(node, VacatedTaint()) }

// Of returns the mark of a server that is set aside, and otherwise the zero value.
func Of(node *corev1.Node) (m Mark) {
	if !Aside(node) {
		return Mark{}
	}
	err := json.Unmarshal([]byte(node.Annotations[Key]), &m)
	if err != nil || m.Cause == "" {
		return Mark{Cause: "it has the taint " + Key, Remedy: "wait: the taint is removed once the server has been healthy for a while"}
	}
	return m
}

// Spare reports whether the owner keeps pods off a server with a taint of their own.
func Spare(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool {
		return t.Effect != corev1.TaintEffectPreferNoSchedule && t.Key != Key && !strings.HasPrefix(t.Key, "node.kubernetes.io/")
	})
}
