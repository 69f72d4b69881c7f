// Package csi serves the Container Storage Interface for replicated volumes, inside atoll and without pods.
//
// It checks requests and translates between the specification's messages and the interfaces Volumes and Mounter, which
// do the work. The kubelet calls the Node service. Claims are provisioned in process and not through the Controller
// service, which offers the same operations to other clients, such as csi-sanity.
package csi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

// Volumes is the site's volumes.
type Volumes interface {
	List(ctx context.Context) ([]api.Volume, error)
	Get(ctx context.Context, id string) (api.Volume, error)
	Create(ctx context.Context, spec api.Spec) (api.Volume, error)
	Delete(ctx context.Context, id string) error
	// Grow never shrinks a volume, and returns its size.
	Grow(ctx context.Context, id string, sizeBytes int64) (int64, error)
}

// Mounter mounts volumes on this node. Every method may be repeated.
type Mounter interface {
	Stage(ctx context.Context, id, path string, options []string) error
	Unstage(ctx context.Context, id, path string) error
	Publish(ctx context.Context, id string, p api.Publication) error
	Unpublish(ctx context.Context, id, target string) error
	// Expand grows the mounted file system to the size of its volume, and returns that size.
	Expand(ctx context.Context, id, path string) (int64, error)
	// Usage returns api.ErrNotFound unless the volume is mounted at path.
	Usage(ctx context.Context, id, path string) (api.Usage, error)
}

// Config is what Serve needs.
type Config struct {
	KubeletDir, Node, Version string
	Volumes                   Volumes
	Mounter                   Mounter
	// Registered takes the kubelet's answer to the registration: nil, or why it refused.
	Registered func(error)
}

// Socket is where the driver listens.
func Socket(kubeletDir string) string {
	return filepath.Join(kubeletDir, "plugins", api.DriverName, "csi.sock")
}

// RegistrationSocket is where the kubelet discovers the driver.
func RegistrationSocket(kubeletDir string) string {
	return filepath.Join(kubeletDir, "plugins_registry", api.DriverName+".sock")
}

// Serve runs the driver and announces it to the kubelet until ctx ends.
func Serve(ctx context.Context, cfg Config) error {
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	defer server.Stop()
	spec.RegisterIdentityServer(server, identity{version: cfg.Version})
	spec.RegisterControllerServer(server, controller{volumes: cfg.Volumes})
	spec.RegisterNodeServer(server, node{name: cfg.Node, mounter: cfg.Mounter})
	registration.RegisterRegistrationServer(server, registrar{endpoint: Socket(cfg.KubeletDir), registered: cfg.Registered})

	ended := make(chan error, 2)
	// The driver's socket comes first: the kubelet dials it as soon as the second one appears.
	for _, path := range []string{Socket(cfg.KubeletDir), RegistrationSocket(cfg.KubeletDir)} {
		l, err := listen(path)
		if err != nil {
			return fmt.Errorf("listen on the CSI socket %s: %w", path, err)
		}
		go func() { ended <- server.Serve(l) }()
	}
	select {
	case <-ctx.Done():
		return nil
	case err := <-ended:
		return fmt.Errorf("serve CSI: %w", err)
	}
}

func listen(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	// A socket that vanishes makes the kubelet remove the driver from the CSINode. Adding it again is a write to the API,
	// which a server that restarts without quorum cannot make.
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// toStatus gives an error the code that the specification assigns to its cause. The kubelet puts the text into an event.
func toStatus(err error) error {
	if err == nil {
		return nil
	}
	// Unavailable tells the kubelet that the operation may have had an effect, so it later undoes that.
	code := codes.Unavailable
	switch {
	case errors.Is(err, api.ErrNotFound):
		code = codes.NotFound
	case errors.Is(err, api.ErrConflict):
		code = codes.AlreadyExists
	case errors.Is(err, api.ErrNoSpace):
		code = codes.ResourceExhausted
	case errors.Is(err, api.ErrInUse):
		code = codes.FailedPrecondition
	case errors.Is(err, api.ErrSize):
		code = codes.OutOfRange
	case errors.Is(err, api.ErrInvalid):
		code = codes.InvalidArgument
	}
	return status.Error(code, api.Sentence(err))
}

// required takes pairs of a field's name and its value, and refuses the first that is empty.
func required(pairs ...string) error {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] == "" {
			return status.Errorf(codes.InvalidArgument, "%s is required", pairs[i])
		}
	}
	return nil
}

func serverTopology() *spec.Topology {
	return &spec.Topology{Segments: map[string]string{api.ServerLabel: "true"}}
}

type identity struct {
	spec.UnimplementedIdentityServer
	version string
}

func (i identity) GetPluginInfo(context.Context, *spec.GetPluginInfoRequest) (*spec.GetPluginInfoResponse, error) {
	return &spec.GetPluginInfoResponse{Name: api.DriverName, VendorVersion: i.version}, nil
}

func (identity) GetPluginCapabilities(context.Context, *spec.GetPluginCapabilitiesRequest) (*spec.GetPluginCapabilitiesResponse, error) {
	service := func(t spec.PluginCapability_Service_Type) *spec.PluginCapability {
		return &spec.PluginCapability{Type: &spec.PluginCapability_Service_{Service: &spec.PluginCapability_Service{Type: t}}}
	}
	return &spec.GetPluginCapabilitiesResponse{Capabilities: []*spec.PluginCapability{
		service(spec.PluginCapability_Service_CONTROLLER_SERVICE),
		service(spec.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS),
		{Type: &spec.PluginCapability_VolumeExpansion_{
			VolumeExpansion: &spec.PluginCapability_VolumeExpansion{Type: spec.PluginCapability_VolumeExpansion_ONLINE},
		}},
	}}, nil
}

func (identity) Probe(context.Context, *spec.ProbeRequest) (*spec.ProbeResponse, error) {
	return &spec.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}

// registrar does the job of the node-driver-registrar sidecar.
type registrar struct {
	registration.UnimplementedRegistrationServer
	endpoint   string
	registered func(error)
}

func (r registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{
		Type: registration.CSIPlugin, Name: api.DriverName, Endpoint: r.endpoint, SupportedVersions: []string{"1.0.0"},
	}, nil
}

func (r registrar) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	var err error
	if !s.GetPluginRegistered() {
		err = errors.New(s.GetError())
	}
	r.registered(err)
	return &registration.RegistrationStatusResponse{}, nil
}
