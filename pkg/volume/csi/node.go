package csi

import (
	"context"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

type node struct {
	spec.UnimplementedNodeServer
	name    string
	mounter Mounter
}

func (n node) NodeGetInfo(context.Context, *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{NodeId: n.name, AccessibleTopology: serverTopology()}, nil
}

func (node) NodeGetCapabilities(context.Context, *spec.NodeGetCapabilitiesRequest) (*spec.NodeGetCapabilitiesResponse, error) {
	out := &spec.NodeGetCapabilitiesResponse{}
	for _, t := range []spec.NodeServiceCapability_RPC_Type{
		spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, spec.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		spec.NodeServiceCapability_RPC_EXPAND_VOLUME, spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		out.Capabilities = append(out.Capabilities, &spec.NodeServiceCapability{
			Type: &spec.NodeServiceCapability_Rpc{Rpc: &spec.NodeServiceCapability_RPC{Type: t}},
		})
	}
	return out, nil
}

func (n node) NodeStageVolume(ctx context.Context, r *spec.NodeStageVolumeRequest) (*spec.NodeStageVolumeResponse, error) {
	if err := required("volume_id", r.GetVolumeId(), "staging_target_path", r.GetStagingTargetPath()); err != nil {
		return nil, err
	}
	if err := checkCapabilities(r.GetVolumeCapability()); err != nil {
		return nil, toStatus(err)
	}
	err := n.mounter.Stage(ctx, r.GetVolumeId(), r.GetStagingTargetPath(), r.GetVolumeCapability().GetMount().GetMountFlags())
	return &spec.NodeStageVolumeResponse{}, toStatus(err)
}

func (n node) NodeUnstageVolume(ctx context.Context, r *spec.NodeUnstageVolumeRequest) (*spec.NodeUnstageVolumeResponse, error) {
	if err := required("volume_id", r.GetVolumeId(), "staging_target_path", r.GetStagingTargetPath()); err != nil {
		return nil, err
	}
	return &spec.NodeUnstageVolumeResponse{}, toStatus(n.mounter.Unstage(ctx, r.GetVolumeId(), r.GetStagingTargetPath()))
}

func (n node) NodePublishVolume(ctx context.Context, r *spec.NodePublishVolumeRequest) (*spec.NodePublishVolumeResponse, error) {
	err := required("volume_id", r.GetVolumeId(), "target_path", r.GetTargetPath(), "staging_target_path", r.GetStagingTargetPath())
	if err != nil {
		return nil, err
	}
	capability := r.GetVolumeCapability()
	if err := checkCapabilities(capability); err != nil {
		return nil, toStatus(err)
	}
	mode := capability.GetAccessMode().GetMode()
	err = n.mounter.Publish(ctx, r.GetVolumeId(), api.Publication{
		StagingPath: r.GetStagingTargetPath(), Target: r.GetTargetPath(), Options: capability.GetMount().GetMountFlags(),
		ReadOnly:  r.GetReadonly() || mode == spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY,
		Exclusive: mode == spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER,
	})
	return &spec.NodePublishVolumeResponse{}, toStatus(err)
}

func (n node) NodeUnpublishVolume(ctx context.Context, r *spec.NodeUnpublishVolumeRequest) (*spec.NodeUnpublishVolumeResponse, error) {
	if err := required("volume_id", r.GetVolumeId(), "target_path", r.GetTargetPath()); err != nil {
		return nil, err
	}
	return &spec.NodeUnpublishVolumeResponse{}, toStatus(n.mounter.Unpublish(ctx, r.GetVolumeId(), r.GetTargetPath()))
}

func (n node) NodeExpandVolume(ctx context.Context, r *spec.NodeExpandVolumeRequest) (*spec.NodeExpandVolumeResponse, error) {
	if err := required("volume_id", r.GetVolumeId(), "volume_path", r.GetVolumePath()); err != nil {
		return nil, err
	}
	size, err := n.mounter.Expand(ctx, r.GetVolumeId(), r.GetVolumePath())
	return &spec.NodeExpandVolumeResponse{CapacityBytes: size}, toStatus(err)
}

func (n node) NodeGetVolumeStats(ctx context.Context, r *spec.NodeGetVolumeStatsRequest) (*spec.NodeGetVolumeStatsResponse, error) {
	if err := required("volume_id", r.GetVolumeId(), "volume_path", r.GetVolumePath()); err != nil {
		return nil, err
	}
	u, err := n.mounter.Usage(ctx, r.GetVolumeId(), r.GetVolumePath())
	if err != nil {
		return nil, toStatus(err)
	}
	return &spec.NodeGetVolumeStatsResponse{Usage: []*spec.VolumeUsage{
		{Unit: spec.VolumeUsage_BYTES, Total: u.TotalBytes, Used: u.UsedBytes, Available: u.AvailableBytes},
		{Unit: spec.VolumeUsage_INODES, Total: u.TotalInodes, Used: u.TotalInodes - u.FreeInodes, Available: u.FreeInodes},
	}}, nil
}
