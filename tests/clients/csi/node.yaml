# The driver on the node NODE. Elsewhere one DaemonSet serves all nodes; those of a dev cluster share a machine, and have
# kubelet directories of their own.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: csi-NODE, namespace: kube-system}
spec:
  selector: {matchLabels: {app: csi-NODE}}
  template:
    metadata: {labels: {app: csi-NODE}}
    spec:
      nodeSelector: {kubernetes.io/hostname: NODE}
      containers:
        - name: driver
          image: example.com/csi-directories:1
          command:
            - /driver
            - -endpoint=DIR/NODE/kubelet/plugins/directories.csi.example.com/csi.sock
            - -node=NODE
            - -root=DIR/csi-volumes
          securityContext: {privileged: true}
          volumeMounts:
            - {name: kubelet, mountPath: DIR/NODE/kubelet, mountPropagation: Bidirectional}
            - {name: volumes, mountPath: DIR/csi-volumes}
        - name: registrar
          image: example.com/csi-directories:1
          command:
            - /csi-node-driver-registrar
            - --csi-address=/kubelet/plugins/directories.csi.example.com/csi.sock
            - --kubelet-registration-path=DIR/NODE/kubelet/plugins/directories.csi.example.com/csi.sock
            - --plugin-registration-path=/kubelet/plugins_registry
          volumeMounts: [{name: kubelet, mountPath: /kubelet, mountPropagation: HostToContainer}]
      volumes:
        - {name: kubelet, hostPath: {path: DIR/NODE/kubelet, type: Directory}}
        - {name: volumes, hostPath: {path: DIR/csi-volumes, type: DirectoryOrCreate}}
