package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Largest size that nodes expand a volume to.
const maxNodeBytes = 1 << 40

func (d *driver) ControllerExpandVolume(
	_ context.Context, request *csi.ControllerExpandVolumeRequest,
) (*csi.ControllerExpandVolumeResponse, error) {
	if request.GetCapacityRange() == nil {
		return nil, status.Error(codes.InvalidArgument, "no size")
	}
	if _, err := d.existing(request.GetVolumeId()); err != nil {
		return nil, err
	}
	bytes := request.GetCapacityRange().GetRequiredBytes()
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: bytes, NodeExpansionRequired: true}, nil
}

// NodeExpandVolume writes size and secret of the call to the volume's file `expanded`: a directory has nothing to grow.
func (d *driver) NodeExpandVolume(
	_ context.Context, request *csi.NodeExpandVolumeRequest,
) (*csi.NodeExpandVolumeResponse, error) {
	if request.GetVolumePath() == "" {
		return nil, status.Error(codes.InvalidArgument, "no volume path")
	}
	if _, err := d.existing(request.GetVolumeId()); err != nil {
		return nil, err
	}
	bytes := request.GetCapacityRange().GetRequiredBytes()
	if bytes > maxNodeBytes {
		return nil, status.Error(codes.OutOfRange, "too large")
	}
	text := fmt.Appendf(nil, "%dMi %s", bytes>>20, request.GetSecrets()["word"])
	if err := os.WriteFile(filepath.Join(request.GetVolumePath(), "expanded"), text, 0o644); err != nil {
		return nil, status.Error(codes.NotFound, err.Error())
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: bytes}, nil
}
