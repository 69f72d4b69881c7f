package apiserver

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/kubernetes/pkg/apis/apps"
	"k8s.io/kubernetes/pkg/apis/batch"
	"k8s.io/kubernetes/pkg/apis/core"
	convert "k8s.io/kubernetes/pkg/apis/core/v1"
)

// Ports says whether an app asks for a port that the nodes need.
type Ports interface {
	CheckPod(*corev1.PodSpec) error
	CheckService(*corev1.ServiceSpec) error
}

// ownPorts refuses such apps. It checks templates too, so that the refusal reaches whoever applies a workload.
type ownPorts struct{ ports func() Ports }

// Handles implements admission.Interface.
func (o ownPorts) Handles(op admission.Operation) bool {
	return o.ports != nil && (op == admission.Create || op == admission.Update)
}

// Validate implements admission.ValidationInterface. An object that had such a port before may still be changed, or
// else nobody could remove its finalizers.
func (o ownPorts) Validate(_ context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	if a.GetSubresource() != "" {
		return nil
	}
	if err := o.check(a.GetObject()); err != nil && o.check(a.GetOldObject()) == nil {
		return admission.NewForbidden(a, fmt.Errorf("%w; give the app another port", err))
	}
	return nil
}

func (o ownPorts) check(object runtime.Object) error {
	var pod *core.PodSpec
	switch object := object.(type) {
	case *core.Service:
		var spec corev1.ServiceSpec
		if err := convert.Convert_core_ServiceSpec_To_v1_ServiceSpec(&object.Spec, &spec, nil); err != nil {
			return err
		}
		return o.ports().CheckService(&spec)
	case *core.Pod:
		pod = &object.Spec
	case *apps.Deployment:
		pod = &object.Spec.Template.Spec
	case *apps.StatefulSet:
		pod = &object.Spec.Template.Spec
	case *apps.DaemonSet:
		pod = &object.Spec.Template.Spec
	case *batch.Job:
		pod = &object.Spec.Template.Spec
	case *batch.CronJob:
		pod = &object.Spec.JobTemplate.Spec.Template.Spec
	default:
		return nil
	}
	var spec corev1.PodSpec
	if err := convert.Convert_core_PodSpec_To_v1_PodSpec(pod, &spec, nil); err != nil {
		return err
	}
	return o.ports().CheckPod(&spec)
}
