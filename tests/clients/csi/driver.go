package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Volume attribute of inline volumes, which are created and deleted with their Pod.
const ephemeral = "csi.storage.k8s.io/ephemeral"

// Key of the publish context: proof that the volume was attached before it was staged.
const attachedTo = "attachedTo"

// driver keeps four directories: volumes/ID with the files of a volume, attachments/ID with the name of the node that a
// volume is attached to, snapshots/ID/VOLUME with a copy of the files, and nodes/ID for each node. All nodes share them.
type driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
	root, node string
	lock       sync.Mutex
}

func newDriver(root, node string) (*driver, error) {
	d := &driver{root: root, node: node}
	for _, dir := range []string{d.path("volumes"), d.path("attachments"), d.path("nodes", node)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
	}
	return d, nil
}

func (d *driver) path(parts ...string) string {
	return filepath.Join(append([]string{d.root}, parts...)...)
}

// Volumes are named by their callers: a name with a separator would leave the directory.
func (d *driver) volume(id string) (string, error) {
	if id == "" || len(id) > 128 || strings.ContainsRune(id, filepath.Separator) || strings.HasPrefix(id, ".") {
		return "", status.Errorf(codes.InvalidArgument, "invalid volume id %q", id)
	}
	return d.path("volumes", id), nil
}

func (d *driver) existing(id string) (string, error) {
	path, err := d.volume(id)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(path); err != nil {
		return "", status.Errorf(codes.NotFound, "no volume %s", id)
	}
	return path, nil
}

func (d *driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: name, VendorVersion: "1"}, nil
}

func (d *driver) GetPluginCapabilities(
	context.Context, *csi.GetPluginCapabilitiesRequest,
) (*csi.GetPluginCapabilitiesResponse, error) {
	service := &csi.PluginCapability_Service{Type: csi.PluginCapability_Service_CONTROLLER_SERVICE}
	all := []*csi.PluginCapability{{Type: &csi.PluginCapability_Service_{Service: service}}}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: all}, nil
}

func (d *driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}

func (d *driver) ControllerGetCapabilities(
	context.Context, *csi.ControllerGetCapabilitiesRequest,
) (*csi.ControllerGetCapabilitiesResponse, error) {
	var all []*csi.ControllerServiceCapability
	for _, one := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
	} {
		rpc := &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: one}}
		all = append(all, &csi.ControllerServiceCapability{Type: rpc})
	}
	return &csi.ControllerGetCapabilitiesResponse{Capabilities: all}, nil
}

func (d *driver) CreateVolume(
	_ context.Context, request *csi.CreateVolumeRequest,
) (*csi.CreateVolumeResponse, error) {
	path, err := d.volume(request.GetName())
	if err != nil {
		return nil, err
	}
	if len(request.GetVolumeCapabilities()) == 0 {
		return nil, status.Error(codes.InvalidArgument, "no volume capabilities")
	}
	d.lock.Lock()
	defer d.lock.Unlock()
	size := []byte(request.GetCapacityRange().String())
	if known, err := os.ReadFile(path + ".size"); err == nil && string(known) != string(size) {
		return nil, status.Errorf(codes.AlreadyExists, "%s has another size", request.GetName())
	}
	source := request.GetVolumeContentSource()
	if err := d.populate(path, source); err != nil {
		return nil, err
	}
	if err := os.WriteFile(path+".size", size, 0o644); err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	bytes := request.GetCapacityRange().GetRequiredBytes()
	volume := &csi.Volume{VolumeId: request.GetName(), CapacityBytes: bytes, ContentSource: source}
	return &csi.CreateVolumeResponse{Volume: volume}, nil
}

func (d *driver) DeleteVolume(
	_ context.Context, request *csi.DeleteVolumeRequest,
) (*csi.DeleteVolumeResponse, error) {
	path, err := d.volume(request.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if node, err := os.ReadFile(d.path("attachments", request.GetVolumeId())); err == nil {
		return nil, status.Errorf(codes.FailedPrecondition, "volume is attached to %s", node)
	}
	os.Remove(path + ".size")
	if err := os.RemoveAll(path); err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return &csi.DeleteVolumeResponse{}, nil
}

func (d *driver) ValidateVolumeCapabilities(
	_ context.Context, request *csi.ValidateVolumeCapabilitiesRequest,
) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if _, err := d.existing(request.GetVolumeId()); err != nil {
		return nil, err
	}
	if len(request.GetVolumeCapabilities()) == 0 {
		return nil, status.Error(codes.InvalidArgument, "no volume capabilities")
	}
	confirmed := &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: request.VolumeCapabilities}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: confirmed}, nil
}

// ControllerPublishVolume attaches a volume to one node. While it is attached there, no other node gets it.
func (d *driver) ControllerPublishVolume(
	_ context.Context, request *csi.ControllerPublishVolumeRequest,
) (*csi.ControllerPublishVolumeResponse, error) {
	if request.GetNodeId() == "" || request.GetVolumeCapability() == nil {
		return nil, status.Error(codes.InvalidArgument, "no node or no capability")
	}
	if _, err := d.existing(request.GetVolumeId()); err != nil {
		return nil, err
	}
	if _, err := os.Stat(d.path("nodes", request.GetNodeId())); err != nil {
		return nil, status.Errorf(codes.NotFound, "no node %s", request.GetNodeId())
	}
	d.lock.Lock()
	defer d.lock.Unlock()
	attachment := d.path("attachments", request.GetVolumeId())
	if node, err := os.ReadFile(attachment); err == nil && string(node) != request.GetNodeId() {
		return nil, status.Errorf(codes.FailedPrecondition, "volume is attached to %s", node)
	}
	if err := os.WriteFile(attachment, []byte(request.GetNodeId()), 0o644); err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	told := map[string]string{attachedTo: request.GetNodeId()}
	return &csi.ControllerPublishVolumeResponse{PublishContext: told}, nil
}

func (d *driver) ControllerUnpublishVolume(
	_ context.Context, request *csi.ControllerUnpublishVolumeRequest,
) (*csi.ControllerUnpublishVolumeResponse, error) {
	if _, err := d.volume(request.GetVolumeId()); err != nil {
		return nil, err
	}
	d.lock.Lock()
	defer d.lock.Unlock()
	attachment := d.path("attachments", request.GetVolumeId())
	node, err := os.ReadFile(attachment)
	if err == nil && (request.GetNodeId() == "" || string(node) == request.GetNodeId()) {
		os.Remove(attachment)
	}
	return &csi.ControllerUnpublishVolumeResponse{}, nil
}

func (d *driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	topology := &csi.Topology{Segments: map[string]string{name + "/node": d.node}}
	return &csi.NodeGetInfoResponse{NodeId: d.node, MaxVolumesPerNode: 20, AccessibleTopology: topology}, nil
}

func (d *driver) NodeGetCapabilities(
	context.Context, *csi.NodeGetCapabilitiesRequest,
) (*csi.NodeGetCapabilitiesResponse, error) {
	stages := &csi.NodeServiceCapability_RPC{Type: csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME}
	expands := &csi.NodeServiceCapability_RPC{Type: csi.NodeServiceCapability_RPC_EXPAND_VOLUME}
	all := []*csi.NodeServiceCapability{
		{Type: &csi.NodeServiceCapability_Rpc{Rpc: stages}}, {Type: &csi.NodeServiceCapability_Rpc{Rpc: expands}},
	}
	return &csi.NodeGetCapabilitiesResponse{Capabilities: all}, nil
}

func (d *driver) NodeStageVolume(
	_ context.Context, request *csi.NodeStageVolumeRequest,
) (*csi.NodeStageVolumeResponse, error) {
	if request.GetStagingTargetPath() == "" || request.GetVolumeCapability() == nil {
		return nil, status.Error(codes.InvalidArgument, "no staging path or no capability")
	}
	files, err := d.existing(request.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if node := request.GetPublishContext()[attachedTo]; node != d.node {
		return nil, status.Errorf(codes.FailedPrecondition, "volume is attached to %q, not to %q", node, d.node)
	}
	return &csi.NodeStageVolumeResponse{}, bind(files, request.GetStagingTargetPath(), false)
}

func (d *driver) NodeUnstageVolume(
	_ context.Context, request *csi.NodeUnstageVolumeRequest,
) (*csi.NodeUnstageVolumeResponse, error) {
	if request.GetVolumeId() == "" || request.GetStagingTargetPath() == "" {
		return nil, status.Error(codes.InvalidArgument, "no volume or no staging path")
	}
	return &csi.NodeUnstageVolumeResponse{}, unmount(request.GetStagingTargetPath())
}

func (d *driver) NodePublishVolume(
	_ context.Context, request *csi.NodePublishVolumeRequest,
) (*csi.NodePublishVolumeResponse, error) {
	if request.GetTargetPath() == "" || request.GetVolumeCapability() == nil {
		return nil, status.Error(codes.InvalidArgument, "no target path or no capability")
	}
	source := request.GetStagingTargetPath()
	if request.GetVolumeContext()[ephemeral] == "true" {
		files, err := d.volume(request.GetVolumeId())
		if err != nil {
			return nil, err
		}
		if err := os.MkdirAll(files, 0o777); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
		pod := request.GetVolumeContext()["csi.storage.k8s.io/pod.name"]
		if err := os.WriteFile(filepath.Join(files, "pod"), []byte(pod), 0o644); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
		source = files
	} else if _, err := d.existing(request.GetVolumeId()); err != nil {
		return nil, err
	}
	if mounted, err := mountinfo.Mounted(source); request.GetVolumeContext()[ephemeral] != "true" && (err != nil || !mounted) {
		return nil, status.Errorf(codes.FailedPrecondition, "nothing is staged at %q", source)
	}
	return &csi.NodePublishVolumeResponse{}, bind(source, request.GetTargetPath(), request.GetReadonly())
}

func (d *driver) NodeUnpublishVolume(
	_ context.Context, request *csi.NodeUnpublishVolumeRequest,
) (*csi.NodeUnpublishVolumeResponse, error) {
	if request.GetTargetPath() == "" {
		return nil, status.Error(codes.InvalidArgument, "no target path")
	}
	files, err := d.volume(request.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if err := unmount(request.GetTargetPath()); err != nil {
		return nil, err
	}
	if err := os.Remove(request.GetTargetPath()); err != nil && !os.IsNotExist(err) {
		return nil, status.Error(codes.Internal, err.Error())
	}
	// Only volumes that CreateVolume has made have a size.
	if _, err := os.Stat(files + ".size"); os.IsNotExist(err) {
		os.RemoveAll(files)
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

// bind mounts a directory at another one, unless that was done before.
func bind(source, target string, readOnly bool) error {
	if err := os.MkdirAll(target, 0o750); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	if mounted, err := mountinfo.Mounted(target); err != nil || mounted {
		return err
	}
	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
		return status.Errorf(codes.Internal, "mount %s at %s: %v", source, target, err)
	}
	if !readOnly {
		return nil
	}
	if err := unix.Mount("", target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		return status.Errorf(codes.Internal, "remount %s: %v", target, err)
	}
	return nil
}

// unmount succeeds if nothing is mounted.
func unmount(target string) error {
	mounted, err := mountinfo.Mounted(target)
	if os.IsNotExist(err) || err == nil && !mounted {
		return nil
	}
	// No MNT_DETACH: a mount that is still in use must show as an error.
	if err := unix.Unmount(target, 0); err != nil {
		return status.Errorf(codes.Internal, "unmount %s: %v", target, err)
	}
	return nil
}
