// Package podconfigs finds the ConfigMaps and Secrets that a workload's pods read.
package podconfigs

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

// Config names a ConfigMap or Secret in a workload's namespace. The workload's pods restart when its data changes.
type Config struct{ Kind, Name string }

// Of lists the ConfigMaps and Secrets that the containers of a workload read, each once.
func Of(workload *unstructured.Unstructured) []Config {
	field, _, _ := unstructured.NestedFieldNoCopy(workload.Object, "spec", "template", "spec")
	content, _ := field.(map[string]any)
	var pod corev1.PodSpec
	if runtime.DefaultUnstructuredConverter.FromUnstructured(content, &pod) != nil {
		return nil // the API server reports what is wrong
	}
	return OfPod(&pod)
}

// OfPod is Of for a pod's spec.
func OfPod(pod *corev1.PodSpec) (configs []Config) {
	add := func(kind, name string) {
		if r := (Config{kind, name}); name != "" && !slices.Contains(configs, r) {
			configs = append(configs, r)
		}
	}
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		visitEnvironment(c, add)
	}
	for _, v := range pod.Volumes {
		visitVolume(v, add)
	}
	return configs
}

func visitEnvironment(c corev1.Container, add func(kind, name string)) {
	for _, from := range c.EnvFrom {
		if from.ConfigMapRef != nil {
			add("ConfigMap", from.ConfigMapRef.Name)
		}
		if from.SecretRef != nil {
			add("Secret", from.SecretRef.Name)
		}
	}
	for _, env := range c.Env {
		if from := env.ValueFrom; from != nil && from.ConfigMapKeyRef != nil {
			add("ConfigMap", from.ConfigMapKeyRef.Name)
		} else if from != nil && from.SecretKeyRef != nil {
			add("Secret", from.SecretKeyRef.Name)
		}
	}
}

func visitVolume(v corev1.Volume, add func(kind, name string)) {
	switch {
	case v.ConfigMap != nil:
		add("ConfigMap", v.ConfigMap.Name)
	case v.Secret != nil:
		add("Secret", v.Secret.SecretName)
	case v.Projected != nil:
		for _, source := range v.Projected.Sources {
			if source.ConfigMap != nil {
				add("ConfigMap", source.ConfigMap.Name)
			}
			if source.Secret != nil {
				add("Secret", source.Secret.Name)
			}
		}
	}
}
