# The driver's objects, and its controller with upstream's sidecars. DIR is the cluster's directory.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: directories.csi.example.com}
spec:
  fsGroupPolicy: File
  podInfoOnMount: true
  storageCapacity: true
  volumeLifecycleModes: [Persistent, Ephemeral]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: directories}
provisioner: directories.csi.example.com
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
parameters:
  csi.storage.k8s.io/node-expand-secret-name: csi-expansion
  csi.storage.k8s.io/node-expand-secret-namespace: kube-system
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: directories, namespace: kube-system}
storageClassName: directories
nodeTopology: {}
capacity: 1Gi
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: directories
  annotations: {snapshot.storage.kubernetes.io/is-default-class: "true"}
driver: directories.csi.example.com
deletionPolicy: Delete
---
apiVersion: v1
kind: Secret
metadata: {name: csi-expansion, namespace: kube-system}
stringData: {word: please}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: csi-directories, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: csi-directories-external-provisioner}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: external-provisioner-runner}
subjects: [{kind: ServiceAccount, name: csi-directories, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: csi-directories-external-attacher}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: external-attacher-runner}
subjects: [{kind: ServiceAccount, name: csi-directories, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: csi-directories-external-resizer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: external-resizer-runner}
subjects: [{kind: ServiceAccount, name: csi-directories, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: csi-directories-external-snapshotter}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: external-snapshotter-runner}
subjects: [{kind: ServiceAccount, name: csi-directories, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: csi-directories-snapshot-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: snapshot-controller-runner}
subjects: [{kind: ServiceAccount, name: csi-directories, namespace: kube-system}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: csi-controller, namespace: kube-system}
spec:
  selector: {matchLabels: {app: csi-controller}}
  template:
    metadata: {labels: {app: csi-controller}}
    spec:
      serviceAccountName: csi-directories
      containers:
        - name: driver
          image: example.com/csi-directories:1
          command: [/driver, -endpoint=/csi/csi.sock, -node=controller, -root=/volumes]
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: volumes, mountPath: /volumes}
        - name: provisioner
          image: example.com/csi-directories:1
          command: [/csi-provisioner, --csi-address=/csi/csi.sock]
          volumeMounts: [{name: socket, mountPath: /csi}]
        - name: attacher
          image: example.com/csi-directories:1
          command: [/csi-attacher, --csi-address=/csi/csi.sock]
          volumeMounts: [{name: socket, mountPath: /csi}]
        - name: resizer
          image: example.com/csi-directories:1
          command: [/csi-resizer, --csi-address=/csi/csi.sock]
          volumeMounts: [{name: socket, mountPath: /csi}]
        - name: snapshotter
          image: example.com/csi-directories:1
          command: [/csi-snapshotter, --csi-address=/csi/csi.sock]
          volumeMounts: [{name: socket, mountPath: /csi}]
        - name: snapshot-controller
          image: example.com/csi-directories:1
          command: [/snapshot-controller]
      volumes:
        - {name: socket, emptyDir: {}}
        - {name: volumes, hostPath: {path: DIR/csi-volumes, type: DirectoryOrCreate}}
