// Package podneeds reads from a pod's spec what the pod needs in order to start: other objects, and a share of its
// namespace's quota. The plan and the sites both ask here, so that they agree.
package podneeds

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// Reference names an object, or with Key one entry of a Secret or ConfigMap.
type Reference struct{ Kind, Name, Key string }

type references []Reference

// ToRun lists what a node needs each time that it starts the pod's containers. Optional references are left out, and
// so are pull secrets, because a node starts a pod without them. An object comes before its keys.
func ToRun(pod *corev1.PodSpec) []Reference {
	var all references
	mounted := map[string]bool{}
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		all.addEnvironment(&c)
		for _, m := range c.VolumeMounts {
			mounted[m.Name] = true
		}
		for _, d := range c.VolumeDevices {
			mounted[d.Name] = true
		}
	}
	for _, v := range pod.Volumes {
		if mounted[v.Name] || v.PersistentVolumeClaim != nil { // the kubelet skips unused volumes; the scheduler does not
			all.addVolume(&v)
		}
	}
	if account := cmp.Or(pod.ServiceAccountName, pod.DeprecatedServiceAccount); account != "default" {
		all.add("ServiceAccount", account, nil) // Kubernetes restores the default account by itself
	}
	all.add("RuntimeClass", ptr.Deref(pod.RuntimeClassName, ""), nil)
	return all
}

// ToCreate lists what a new pod needs, which includes ToRun.
func ToCreate(pod *corev1.PodSpec) []Reference {
	all := references(ToRun(pod))
	all.add("PriorityClass", pod.PriorityClassName, nil)
	for _, c := range pod.ResourceClaims {
		all.add("ResourceClaim", ptr.Deref(c.ResourceClaimName, ""), nil)
		all.add("ResourceClaimTemplate", ptr.Deref(c.ResourceClaimTemplateName, ""), nil)
	}
	for _, v := range pod.Volumes {
		if e := v.Ephemeral; e != nil && e.VolumeClaimTemplate != nil {
			all.add("StorageClass", ptr.Deref(e.VolumeClaimTemplate.Spec.StorageClassName, ""), nil)
		}
	}
	return all
}

func (all *references) add(kind, name string, optional *bool, items ...corev1.KeyToPath) {
	if name == "" || ptr.Deref(optional, false) {
		return
	}
	if kind == "ConfigMap" && name == "kube-root-ca.crt" { // which Kubernetes restores by itself
		return
	}
	for _, item := range append([]corev1.KeyToPath{{}}, items...) {
		if r := (Reference{kind, name, item.Key}); !slices.Contains(*all, r) {
			*all = append(*all, r)
		}
	}
}

func (all *references) addEnvironment(c *corev1.Container) {
	for _, from := range c.EnvFrom {
		if r := from.ConfigMapRef; r != nil {
			all.add("ConfigMap", r.Name, r.Optional)
		}
		if r := from.SecretRef; r != nil {
			all.add("Secret", r.Name, r.Optional)
		}
	}
	for _, env := range c.Env {
		from := ptr.Deref(env.ValueFrom, corev1.EnvVarSource{})
		if r := from.ConfigMapKeyRef; r != nil {
			all.add("ConfigMap", r.Name, r.Optional, corev1.KeyToPath{Key: r.Key})
		}
		if r := from.SecretKeyRef; r != nil {
			all.add("Secret", r.Name, r.Optional, corev1.KeyToPath{Key: r.Key})
		}
	}
}

func (all *references) addVolume(v *corev1.Volume) {
	switch {
	case v.ConfigMap != nil:
		all.add("ConfigMap", v.ConfigMap.Name, v.ConfigMap.Optional, v.ConfigMap.Items...)
	case v.Secret != nil:
		all.add("Secret", v.Secret.SecretName, v.Secret.Optional, v.Secret.Items...)
	case v.PersistentVolumeClaim != nil:
		all.add("PersistentVolumeClaim", v.PersistentVolumeClaim.ClaimName, nil)
	case v.CSI != nil && v.CSI.NodePublishSecretRef != nil:
		all.add("Secret", v.CSI.NodePublishSecretRef.Name, nil)
	case v.Projected != nil:
		for _, source := range v.Projected.Sources {
			if r := source.ConfigMap; r != nil {
				all.add("ConfigMap", r.Name, r.Optional, r.Items...)
			}
			if r := source.Secret; r != nil {
				all.add("Secret", r.Name, r.Optional, r.Items...)
			}
		}
	}
}
