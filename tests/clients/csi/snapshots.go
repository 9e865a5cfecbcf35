package main

import (
	"context"
	"os"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// sourceOf returns the volume that a snapshot was taken of; empty if the snapshot does not exist.
func (d *driver) sourceOf(snapshot string) string {
	if entries, _ := os.ReadDir(d.path("snapshots", snapshot)); len(entries) > 0 {
		return entries[0].Name()
	}
	return ""
}

func (d *driver) CreateSnapshot(
	_ context.Context, request *csi.CreateSnapshotRequest,
) (*csi.CreateSnapshotResponse, error) {
	id, volume := request.GetName(), request.GetSourceVolumeId()
	if _, err := d.volume(id); err != nil {
		return nil, err
	}
	files, err := d.existing(volume)
	if err != nil {
		return nil, err
	}
	d.lock.Lock()
	defer d.lock.Unlock()
	if known := d.sourceOf(id); known == "" {
		err = os.CopyFS(d.path("snapshots", id, volume), os.DirFS(files))
	} else if known != volume {
		err = status.Errorf(codes.AlreadyExists, "%s is a snapshot of %s", id, known)
	}
	taken := &csi.Snapshot{SnapshotId: id, SourceVolumeId: volume, CreationTime: timestamppb.Now(), ReadyToUse: true}
	return &csi.CreateSnapshotResponse{Snapshot: taken}, err
}

func (d *driver) DeleteSnapshot(
	_ context.Context, request *csi.DeleteSnapshotRequest,
) (*csi.DeleteSnapshotResponse, error) {
	if _, err := d.volume(request.GetSnapshotId()); err != nil {
		return nil, err
	}
	return &csi.DeleteSnapshotResponse{}, os.RemoveAll(d.path("snapshots", request.GetSnapshotId()))
}

// populate creates the directory of a volume, with the files of its source if it has one.
func (d *driver) populate(path string, source *csi.VolumeContentSource) error {
	if _, err := os.Stat(path); err == nil || source == nil {
		return os.MkdirAll(path, 0o777)
	}
	from := d.path("volumes", source.GetVolume().GetVolumeId())
	if id := source.GetSnapshot().GetSnapshotId(); id != "" {
		from = d.path("snapshots", id, d.sourceOf(id))
	}
	if _, err := os.Stat(from); err != nil {
		return status.Error(codes.NotFound, err.Error())
	}
	return os.CopyFS(path, os.DirFS(from))
}
