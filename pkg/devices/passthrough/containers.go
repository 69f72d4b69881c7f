package passthrough

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	kubelettypes "k8s.io/kubelet/pkg/types"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	// stopSeconds is short because the kernel may give the container's device number to the next device.
	stopSeconds = 5
	// deleteTimeout bounds how long an unreachable API delays that stop.
	deleteTimeout = 2 * time.Second
	callTimeout   = 30 * time.Second
)

// containerInfo is the part of containerd's verbose status that says which devices a container was started with.
type containerInfo struct {
	Config struct {
		CDIDevices []struct{ Name string } `json:"CDI_devices"`
	}
	RuntimeSpec struct {
		Process struct{ Env []string }
		Linux   struct{ Devices []containerNode }
	}
}

type containerNode struct {
	Path         string
	Major, Minor int64
}

// staleSlot returns a slot whose device is gone, was plugged in again, or has a node that the container lacks; or "".
// A node that has disappeared does not count, because libusb detaches the kernel's driver from a device that it uses.
func (c containerInfo) staleSlot(devices map[string]device) string {
	lacks := func(n deviceNode) bool {
		return !slices.Contains(c.RuntimeSpec.Linux.Devices, containerNode{n.path, n.major, n.minor})
	}
	for _, requested := range c.Config.CDIDevices {
		slot, ours := strings.CutPrefix(requested.Name, cdiKind+"=")
		d, present := devices[slot]
		current := present && slices.Contains(c.RuntimeSpec.Process.Env, plugVariable(slot, d)) && !slices.ContainsFunc(d.nodes, lacks)
		if ours && !current {
			return slot
		}
	}
	return ""
}

// watchContainers compares containers with devices until ctx ends. It relies on no event, so it also catches a device
// that was replugged while atoll was not running.
func (d *Driver) watchContainers(ctx context.Context, changed <-chan struct{}) {
	report := func(err error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.stopErr = remedy.Wrap(err, "check that containerd runs")
	}
	defer report(nil)
	known := map[string]containerInfo{}
	for again := true; again; again = loop.WaitUntil(ctx, changed, time.After(resyncInterval)) {
		var err error
		if devices, claims := d.snapshot(); devices != nil && len(claims) > 0 {
			if err = d.reconcileContainers(ctx, known); err != nil {
				err = fmt.Errorf("restart containers whose device has changed: %w", err)
			}
		}
		report(err)
	}
}

func (d *Driver) reconcileContainers(ctx context.Context, known map[string]containerInfo) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := grpc.NewClient("unix://"+d.cfg.RuntimeSocket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	runtime := cri.NewRuntimeServiceClient(conn)
	running, err := inspectRunning(ctx, runtime, known)

	// The devices are read after the containers, or a container that has just started could look stale.
	devices, claims := d.snapshot()
	var stale []string
	stalePods := map[types.UID]bool{}
	for _, c := range running {
		if slot := known[c.Id].staleSlot(devices); slot != "" {
			stale, stalePods[types.UID(c.Labels[kubelettypes.KubernetesPodUIDLabel])] = append(stale, c.Id), true
			d.cfg.Log.Info("stopping a container whose device has changed", "device", slot,
				"pod", c.Labels[kubelettypes.KubernetesPodNameLabel], "container", c.GetMetadata().GetName())
		}
	}
	// Deleting comes first, so that a Job does not count a container that exits cleanly as finished.
	d.replacePods(ctx, claims, devices, stalePods)
	var stops errgroup.Group
	for _, id := range stale {
		stops.Go(func() error {
			_, err := runtime.StopContainer(ctx, &cri.StopContainerRequest{ContainerId: id, Timeout: stopSeconds})
			return err
		})
	}
	return errors.Join(err, stops.Wait())
}

// inspectRunning returns the running containers, even with an error, and makes known hold the info of just those.
func inspectRunning(ctx context.Context, runtime cri.RuntimeServiceClient, known map[string]containerInfo) ([]*cri.Container, error) {
	list, err := runtime.ListContainers(ctx, &cri.ListContainersRequest{
		Filter: &cri.ContainerFilter{State: &cri.ContainerStateValue{State: cri.ContainerState_CONTAINER_RUNNING}},
	})
	if err != nil {
		return nil, err
	}
	for id := range known {
		if !slices.ContainsFunc(list.Containers, func(c *cri.Container) bool { return c.Id == id }) {
			delete(known, id)
		}
	}
	var failed error
	for _, c := range list.Containers {
		if _, ok := known[c.Id]; ok {
			continue
		}
		var info containerInfo
		reply, err := runtime.ContainerStatus(ctx, &cri.ContainerStatusRequest{ContainerId: c.Id, Verbose: true})
		if err == nil {
			err = json.Unmarshal([]byte(reply.Info["info"]), &info)
		}
		if err == nil {
			known[c.Id] = info
		} else if status.Code(err) != codes.NotFound {
			failed = fmt.Errorf("inspect container %s: %w", c.Id, err)
		}
	}
	return list.Containers, failed
}

// replacePods deletes the pods that are stale or lack a device. A pod with a shared claim stays, because its
// replacement would inherit the allocation and be deleted in turn.
func (d *Driver) replacePods(ctx context.Context, claims []claim, devices map[string]device, stale map[types.UID]bool) {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	missing := func(slot string) bool { _, present := devices[slot]; return !present }
	for _, c := range claims {
		if c.Pod == "" || (!stale[c.PodUID] && !slices.ContainsFunc(c.Slots, missing)) {
			continue
		}
		if err := d.replacePod(ctx, c); err != nil { // usual without quorum; the pod then waits on this node
			d.cfg.Log.Debug("pod without its device not replaced", "pod", c.Namespace+"/"+c.Pod, "err", err)
		}
	}
}

// replacePod leaves a pod that no controller would create again.
func (d *Driver) replacePod(ctx context.Context, c claim) error {
	pods := d.cfg.Client.CoreV1().Pods(c.Namespace)
	pod, err := pods.Get(ctx, c.Pod, metav1.GetOptions{})
	if err != nil || pod.UID != c.PodUID || pod.DeletionTimestamp != nil || metav1.GetControllerOf(pod) == nil {
		return err
	}
	if err := pods.Delete(ctx, c.Pod, *metav1.NewPreconditionDeleteOptions(string(c.PodUID))); err != nil {
		return err
	}
	d.cfg.Log.Info("pod deleted because its device has changed", "pod", c.Namespace+"/"+c.Pod, "devices", c.Slots)
	return nil
}
