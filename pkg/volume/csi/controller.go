package csi

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
)

// defaultSizeBytes is for a request that names neither a size nor a source.
const defaultSizeBytes = 1 << 30

type controller struct {
	spec.UnimplementedControllerServer
	volumes Volumes
}

func (controller) ControllerGetCapabilities(context.Context, *spec.ControllerGetCapabilitiesRequest) (*spec.ControllerGetCapabilitiesResponse, error) {
	out := &spec.ControllerGetCapabilitiesResponse{}
	for _, t := range []spec.ControllerServiceCapability_RPC_Type{
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, spec.ControllerServiceCapability_RPC_LIST_VOLUMES,
		spec.ControllerServiceCapability_RPC_EXPAND_VOLUME, spec.ControllerServiceCapability_RPC_CLONE_VOLUME,
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT, spec.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
		spec.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		out.Capabilities = append(out.Capabilities, &spec.ControllerServiceCapability{
			Type: &spec.ControllerServiceCapability_Rpc{Rpc: &spec.ControllerServiceCapability_RPC{Type: t}},
		})
	}
	return out, nil
}

// checkCapabilities refuses what one ext4 file system on one node cannot give.
func checkCapabilities(capabilities ...*spec.VolumeCapability) error {
	if len(capabilities) == 0 || slices.Contains(capabilities, nil) {
		return api.Errorf(api.ErrInvalid, "a volume capability is required")
	}
	for _, c := range capabilities {
		switch mode := c.GetAccessMode().GetMode(); mode {
		case spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER, spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY,
			spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER, spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER:
		default:
			return api.Errorf(api.ErrInvalid, "a replicated volume is mounted on one node at a time and cannot be %s", mode)
		}
		if c.GetMount() == nil {
			return api.Errorf(api.ErrInvalid, "a replicated volume is a file system and cannot be a raw block device")
		}
		if fs := c.GetMount().GetFsType(); fs != "" && fs != "ext4" {
			return api.Errorf(api.ErrInvalid, "a replicated volume has the file system ext4, not %q", fs)
		}
	}
	return nil
}

// idOf turns a name, which the specification lets be any text, into an ID.
func idOf(name string) string {
	if api.CheckID(name) == nil {
		return name
	}
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(name)))
}

// sizeOf returns the least size within a range; 0 if the range is open.
func sizeOf(r *spec.CapacityRange) (int64, error) {
	size, limit := r.GetRequiredBytes(), r.GetLimitBytes()
	if size == 0 && limit == 0 {
		return 0, nil
	}
	if size == 0 {
		size = min(limit, defaultSizeBytes) &^ (1<<20 - 1)
	}
	size, err := api.RoundSize(size)
	if err == nil && limit != 0 && size > limit {
		err = api.Errorf(api.ErrSize, "the smallest possible size, %d bytes, is above the limit of %d", size, limit)
	}
	return size, err
}

func specOf(r *spec.CreateVolumeRequest) (s api.Spec, err error) {
	if err := checkCapabilities(r.GetVolumeCapabilities()...); err != nil {
		return s, err
	}
	if len(r.GetMutableParameters()) > 0 {
		return s, api.Errorf(api.ErrInvalid, "a replicated volume has no mutable parameters")
	}
	s.ID = idOf(r.GetName())
	parameters, err := api.ParseParameters(r.GetParameters())
	if err != nil {
		return s, err
	}
	if s.AllowOneCopy = parameters.AllowOneCopy; parameters.Tied { // the driver's topology cannot name one server
		return s, api.Errorf(api.ErrInvalid, `only atoll's own provisioner makes volumes with copies: "1"`)
	}
	if s.SizeBytes, err = sizeOf(r.GetCapacityRange()); err != nil {
		return s, err
	}
	if from := r.GetVolumeContentSource(); from != nil {
		s.Source = &api.Source{Volume: from.GetSnapshot().GetSnapshotId() + from.GetVolume().GetVolumeId()}
	} else if s.SizeBytes == 0 {
		s.SizeBytes = defaultSizeBytes
	}
	return s, nil
}

func (c controller) CreateVolume(ctx context.Context, r *spec.CreateVolumeRequest) (*spec.CreateVolumeResponse, error) {
	if err := required("name", r.GetName()); err != nil {
		return nil, err
	}
	s, err := specOf(r)
	if err != nil {
		return nil, toStatus(err)
	}
	v, err := c.createFilled(ctx, s)
	if err != nil {
		return nil, toStatus(err)
	}
	volume := volumeOf(v)
	volume.ContentSource = r.GetVolumeContentSource()
	return &spec.CreateVolumeResponse{Volume: volume}, nil
}

// createFilled returns when the volume has its content. If ctx ends first, the filling goes on and a repeated call waits
// for the rest.
func (c controller) createFilled(ctx context.Context, s api.Spec) (api.Volume, error) {
	v, err := c.volumes.Create(ctx, s)
	for err == nil && v.State == api.Filling {
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return v, fmt.Errorf("volume %s is still being filled: %w", s.ID, ctx.Err())
		}
		v, err = c.volumes.Get(ctx, s.ID)
	}
	return v, err
}

func volumeOf(v api.Volume) *spec.Volume {
	return &spec.Volume{VolumeId: v.ID, CapacityBytes: v.SizeBytes, AccessibleTopology: []*spec.Topology{serverTopology()}}
}

func (c controller) DeleteVolume(ctx context.Context, r *spec.DeleteVolumeRequest) (*spec.DeleteVolumeResponse, error) {
	if err := required("volume_id", r.GetVolumeId()); err != nil {
		return nil, err
	}
	return &spec.DeleteVolumeResponse{}, toStatus(c.delete(ctx, r.GetVolumeId(), false))
}

// delete keeps a call for a snapshot from deleting a volume, and the other way round: both share one set of IDs.
func (c controller) delete(ctx context.Context, id string, snapshot bool) error {
	v, err := c.volumes.Get(ctx, id)
	if errors.Is(err, api.ErrNotFound) || (err == nil && v.Snapshot != snapshot) {
		return nil
	} else if err != nil {
		return err
	}
	return c.volumes.Delete(ctx, id)
}

func (c controller) ValidateVolumeCapabilities(ctx context.Context, r *spec.ValidateVolumeCapabilitiesRequest) (*spec.ValidateVolumeCapabilitiesResponse, error) {
	if err := required("volume_id", r.GetVolumeId()); err != nil {
		return nil, err
	}
	if len(r.GetVolumeCapabilities()) == 0 {
		return nil, status.Error(codes.InvalidArgument, "volume_capabilities is required")
	}
	if _, err := c.volumes.Get(ctx, r.GetVolumeId()); err != nil {
		return nil, toStatus(err)
	}
	if err := checkCapabilities(r.GetVolumeCapabilities()...); err != nil {
		return &spec.ValidateVolumeCapabilitiesResponse{Message: err.Error()}, nil
	}
	return &spec.ValidateVolumeCapabilitiesResponse{
		Confirmed: &spec.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: r.GetVolumeCapabilities()},
	}, nil
}

func (c controller) ControllerExpandVolume(ctx context.Context, r *spec.ControllerExpandVolumeRequest) (*spec.ControllerExpandVolumeResponse, error) {
	if err := required("volume_id", r.GetVolumeId()); err != nil {
		return nil, err
	}
	size, err := sizeOf(r.GetCapacityRange())
	if err != nil {
		return nil, toStatus(err)
	}
	if size == 0 {
		return nil, status.Error(codes.InvalidArgument, "capacity_range is required")
	}
	size, err = c.volumes.Grow(ctx, r.GetVolumeId(), size)
	return &spec.ControllerExpandVolumeResponse{CapacityBytes: size, NodeExpansionRequired: true}, toStatus(err)
}

func (c controller) ListVolumes(ctx context.Context, r *spec.ListVolumesRequest) (*spec.ListVolumesResponse, error) {
	volumes, next, err := c.page(ctx, r.GetStartingToken(), r.GetMaxEntries(), func(v api.Volume) bool { return !v.Snapshot })
	out := &spec.ListVolumesResponse{NextToken: next}
	for _, v := range volumes {
		out.Entries = append(out.Entries, &spec.ListVolumesResponse_Entry{Volume: volumeOf(v)})
	}
	return out, err
}

// page lists at most limit matching volumes. A token names the first ID of its page, so it outlasts deletions.
func (c controller) page(ctx context.Context, token string, limit int32, match func(api.Volume) bool) (page []api.Volume, next string, err error) {
	const prefix = "from:"
	first, ok := strings.CutPrefix(token, prefix)
	switch {
	case token != "" && !ok:
		return nil, "", status.Errorf(codes.Aborted, "%q is no token of this driver", token)
	case limit < 0:
		return nil, "", status.Error(codes.InvalidArgument, "max_entries is negative")
	}
	all, err := c.volumes.List(ctx)
	if err != nil {
		return nil, "", toStatus(err)
	}
	page = slices.DeleteFunc(all, func(v api.Volume) bool { return v.ID < first || !match(v) })
	if limit > 0 && len(page) > int(limit) {
		return page[:limit], prefix + page[limit].ID, nil
	}
	return page, "", nil
}
