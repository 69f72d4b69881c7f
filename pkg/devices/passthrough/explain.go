package passthrough

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/contract/fault"
	"github.com/atollhq/atoll/internal/contract/settings"
)

// explainPods keeps the condition fault.DeviceMissing. The scheduler's own message, "cannot allocate all claims", names
// neither the device nor the cause.
func (c *Controller) explainPods(ctx context.Context, classes []settings.DeviceClass) error {
	pods, err := c.Pods.List(labels.Everything())
	if err != nil {
		return err
	}
	site := inventory{classes: classes}
	if len(classes) > 0 && slices.ContainsFunc(pods, waits) {
		if err := c.read(ctx, &site); err != nil {
			return fmt.Errorf("read the site's devices: %w", err)
		}
	}
	var errs []error
	for _, pod := range pods {
		if message := site.explain(pod); message != fault.MissingDevice(pod) {
			errs = append(errs, c.setCondition(ctx, pod, message))
		}
	}
	return errors.Join(errs...)
}

// waits reports whether a pod has claims and is neither ready nor ending.
func waits(pod *corev1.Pod) bool {
	ready := func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }
	ending := pod.DeletionTimestamp != nil || pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
	return len(pod.Spec.ResourceClaims) > 0 && !ending && !slices.ContainsFunc(pod.Status.Conditions, ready)
}

// inventory is the site's devices and their claims.
type inventory struct {
	classes []settings.DeviceClass
	devices []offer
	claims  []resourceapi.ResourceClaim
}

// offer is a published device.
type offer struct {
	node, slot, class string
	shared, nodeReady bool
}

func (c *Controller) read(ctx context.Context, site *inventory) error {
	claims, err := c.Client.ResourceV1().ResourceClaims("").List(ctx, cached())
	if err != nil {
		return err
	}
	published, err := c.Client.ResourceV1().ResourceSlices().List(ctx, cached())
	if err != nil {
		return err
	}
	site.claims = claims.Items
	ready := func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	}
	for _, slice := range published.Items {
		node, err := c.Nodes.Get(slice.Spec.Pool.Name)
		if err != nil || slice.Spec.Driver != driverName {
			continue
		}
		for _, d := range slice.Spec.Devices {
			site.devices = append(site.devices, offer{
				node: node.Name, slot: d.Name, class: ptr.Deref(d.Attributes[classAttribute].StringValue, ""),
				shared: ptr.Deref(d.AllowMultipleAllocations, false), nodeReady: slices.ContainsFunc(node.Status.Conditions, ready),
			})
		}
	}
	return nil
}

// explain returns which device a pod lacks and why, or "" if no device is known to be the cause.
func (site inventory) explain(pod *corev1.Pod) string {
	if !waits(pod) {
		return ""
	}
	for i := range pod.Spec.ResourceClaims {
		name, _, err := resourceclaim.Name(pod, &pod.Spec.ResourceClaims[i])
		at := slices.IndexFunc(site.claims, func(c resourceapi.ResourceClaim) bool {
			return err == nil && name != nil && c.Namespace == pod.Namespace && c.Name == *name
		})
		if at < 0 {
			continue
		}
		for _, request := range site.claims[at].Spec.Devices.Requests {
			for _, class := range site.classes {
				if request.Exactly == nil || request.Exactly.DeviceClassName != class.Name {
					continue
				}
				if cause := site.cause(&site.claims[at], request.Name, class); cause != "" {
					return fmt.Sprintf("device %s (%s) %s", class.Name, class.Hardware(), cause)
				}
			}
		}
	}
	return ""
}

// cause says why a request of a claim has no device, or returns "".
func (site inventory) cause(claim *resourceapi.ResourceClaim, request string, class settings.DeviceClass) string {
	if claim.Status.Allocation != nil {
		for _, r := range allocated(claim) {
			if r.Request == request && !slices.ContainsFunc(site.devices, func(o offer) bool { return o.is(r) }) {
				return "is no longer plugged into " + r.Pool
			}
		}
		return ""
	}
	var causes []string
	for _, o := range site.devices {
		switch holder := site.holder(o); {
		case o.class != class.Name:
		case !o.nodeReady:
			causes = append(causes, "is plugged into "+o.node+", which is not ready")
		case holder != "":
			causes = append(causes, "is in use by "+holder+"; a Deployment with a device needs the strategy Recreate")
		default:
			return ""
		}
	}
	if len(causes) == 0 && class.CharacterDevice != nil {
		return "is not available on any node"
	}
	if len(causes) == 0 {
		return "is not plugged into any node"
	}
	return slices.Min(causes) // the same each time, so that the pod is not written again
}

func (o offer) is(r resourceapi.DeviceRequestAllocationResult) bool {
	return r.Pool == o.node && r.Device == o.slot
}

// holder names what has a device to itself, or returns "".
func (site inventory) holder(o offer) string {
	for i := range site.claims {
		if c := &site.claims[i]; !o.shared && slices.ContainsFunc(allocated(c), o.is) {
			if len(c.Status.ReservedFor) > 0 {
				return "pod " + c.Namespace + "/" + c.Status.ReservedFor[0].Name
			}
			return "claim " + c.Namespace + "/" + c.Name
		}
	}
	return ""
}

// setCondition removes the condition if message is empty.
func (c *Controller) setCondition(ctx context.Context, pod *corev1.Pod, message string) error {
	type condition struct {
		corev1.PodCondition
		Directive string `json:"$patch,omitempty"`
	}
	change := condition{corev1.PodCondition{Type: fault.DeviceMissing}, "delete"}
	if message != "" {
		change = condition{PodCondition: corev1.PodCondition{
			Type: fault.DeviceMissing, Status: corev1.ConditionTrue, Message: message, LastTransitionTime: metav1.Now(),
		}}
	}
	encoded, err := json.Marshal(change)
	if err != nil {
		return err
	}
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q},"status":{"conditions":[%s]}}`, pod.UID, encoded)
	_, err = c.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}
