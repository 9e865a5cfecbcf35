//! Device plugins of a node: upstream's `pkg/kubelet/cm/devicemanager`.
