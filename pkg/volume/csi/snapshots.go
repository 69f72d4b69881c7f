package csi

import (
	"context"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

func (c controller) CreateSnapshot(ctx context.Context, r *spec.CreateSnapshotRequest) (*spec.CreateSnapshotResponse, error) {
	if err := required("name", r.GetName(), "source_volume_id", r.GetSourceVolumeId()); err != nil {
		return nil, err
	}
	if len(r.GetParameters()) > 0 {
		return nil, status.Error(codes.InvalidArgument, "a snapshot has no parameters")
	}
	v, err := c.createFilled(ctx, api.Spec{ID: idOf(r.GetName()), Snapshot: true, Source: &api.Source{Volume: r.GetSourceVolumeId()}})
	if err != nil {
		return nil, toStatus(err)
	}
	return &spec.CreateSnapshotResponse{Snapshot: snapshotOf(v)}, nil
}

func (c controller) DeleteSnapshot(ctx context.Context, r *spec.DeleteSnapshotRequest) (*spec.DeleteSnapshotResponse, error) {
	if err := required("snapshot_id", r.GetSnapshotId()); err != nil {
		return nil, err
	}
	return &spec.DeleteSnapshotResponse{}, toStatus(c.delete(ctx, r.GetSnapshotId(), true))
}

func (c controller) ListSnapshots(ctx context.Context, r *spec.ListSnapshotsRequest) (*spec.ListSnapshotsResponse, error) {
	matches := func(filter, value string) bool { return filter == "" || filter == value }
	snapshots, next, err := c.page(ctx, r.GetStartingToken(), r.GetMaxEntries(), func(v api.Volume) bool {
		return v.Snapshot && matches(r.GetSnapshotId(), v.ID) && matches(r.GetSourceVolumeId(), sourceOf(v))
	})
	out := &spec.ListSnapshotsResponse{NextToken: next}
	for _, v := range snapshots {
		out.Entries = append(out.Entries, &spec.ListSnapshotsResponse_Entry{Snapshot: snapshotOf(v)})
	}
	return out, err
}

func snapshotOf(v api.Volume) *spec.Snapshot {
	return &spec.Snapshot{
		SnapshotId: v.ID, SourceVolumeId: sourceOf(v), SizeBytes: v.SizeBytes,
		CreationTime: timestamppb.New(v.Created), ReadyToUse: v.State != api.Filling,
	}
}

func sourceOf(v api.Volume) string {
	if v.Source == nil {
		return ""
	}
	return v.Source.Volume
}
