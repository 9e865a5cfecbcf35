#!/usr/bin/env bash
# Steps of the benchmark `pods`. `install ROOT ORACLES` runs on the host; `master`, `trireme` and `kubelet` run on a
# machine of tests/harness/src/site, and nowhere else.
set -euo pipefail

# On the host's file system: the machine's /var is an overlay, which can't hold those of containers.
STATE=/var/lib/trireme
LOGS=/var/log/trireme

fail() {
  echo "$1" >&2
  exit 1
}

until_succeeds() {
  for _ in $(seq 300); do
    "$@" >/dev/null 2>&1 && return
    sleep 0.2
  done
  tail -n 20 "$LOGS"/*.log >&2
  "$@"
}

step_install() {
  local root=$1 oracles=$2 program
  [ -x "$oracles/kubelet" ] || fail "no kubelet: run tests/oracles/build.sh kubelet"
  cp "$oracles/kubelet" "$root/usr/bin/"
  for program in containerd containerd-shim-runc-v2 ctr; do
    command -v "$program" >/dev/null || fail "no $program: run make setup"
    cp "$(command -v "$program")" "$root/usr/bin/"
  done
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download containernetworking-plugins)
  cp "$work"/*.deb "$root/tmp/cni.deb"
}

step_master() {
  local pki=$STATE/pki
  trireme init --no-node
  trireme token create --print-join-command >/tmp/join
  export KUBECONFIG=$STATE/admin.conf
  # Addons run from an image that only Trireme's nodes have.
  kubectl -n kube-system create quota no-addons --hard=pods=0
  kubectl -n kube-system delete pods --all
  openssl req -x509 -CA $pki/ca.crt -CAkey $pki/ca.key -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc \
    -subj /O=system:nodes/CN=system:node:node -config /dev/null -addext extendedKeyUsage=clientAuth \
    -keyout /tmp/node.key -out /tmp/node.crt
  cp "$KUBECONFIG" /tmp/kubelet.conf
  KUBECONFIG=/tmp/kubelet.conf
  kubectl config set-credentials node --embed-certs --client-certificate=/tmp/node.crt --client-key=/tmp/node.key
  kubectl config set-context --current --user=node
}

is_ready() {
  local fields='{.status.conditions[?(@.type=="Ready")].status}{.spec.taints}'
  [ "$(kubectl --kubeconfig /tmp/kubelet.conf get node node -o "jsonpath=$fields")" = True ]
}

step_trireme() {
  {
    sh /tmp/join
    trireme image demo -o /tmp/demo.tar
    trireme image import /tmp/demo.tar
  } >&2
  until_succeeds is_ready
  sync -f $STATE
  echo "-- $(trireme --version): agent, runtime, Pod network and service proxy; $(runc --version | sed -n 1p)"
}

# The kubelet insists on these values, which no namespace confines. It reads them from files instead.
hide_kernel_settings() {
  local setting
  mount --bind -o ro /proc/sys/vm /proc/sys/vm
  mount --bind -o ro /proc/sys/kernel /proc/sys/kernel
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" >"/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
  done
}

# A static C program that waits, as in upstream's image.
write_pause_image() {
  printf '#include <unistd.h>\nint main(void) { for (;;) pause(); }\n' | cc -Os -static -s -o pause -x c -
  tar -cf layer.tar pause
  printf '{"architecture": "%s", "os": "linux", "config": {"Entrypoint": ["/pause"]},
    "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' \
    "$(dpkg --print-architecture)" "$(sha256sum layer.tar | cut -d' ' -f1)" >config.json
  echo '[{"Config": "config.json", "RepoTags": ["trireme.local/pause:1"], "Layers": ["layer.tar"]}]' >manifest.json
  tar -cf pause.tar manifest.json config.json layer.tar
}

start_containerd() {
  dpkg-deb -x cni.deb cni
  mkdir net.d
  # A veth pair and a route for each Pod, as on Trireme's node.
  cat >net.d/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp",
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
  cat >containerd.toml <<END
version = 2
root = "$STATE/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "trireme.local/pause:1"
# Root may lack CAP_SYS_RESOURCE.
restrict_oom_score_adj = true
cni = {bin_dir = "/tmp/cni/usr/lib/cni", conf_dir = "/tmp/net.d"}
END
  setsid -f containerd --config containerd.toml >$LOGS/containerd.log 2>&1
  write_pause_image
  trireme image demo -o demo.tar
  until_succeeds ctr version
  ctr -n k8s.io images import pause.tar
  ctr -n k8s.io images import demo.tar
}

step_kubelet() {
  cd /tmp
  mkdir -p $LOGS
  hide_kernel_settings
  mount --make-rshared /
  start_containerd >&2
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
clusterDNS: [10.96.0.10]
clusterDomain: cluster.local
protectKernelDefaults: true
failCgroupV1: false
failSwapOn: false
makeIPTablesUtilChains: false
# The disk is the host's, and the images can't be pulled again.
evictionHard: {memory.available: 100Mi, nodefs.available: 100Mi}
imageGCHighThresholdPercent: 100
END
  setsid -f kubelet --config kubelet.yaml --kubeconfig kubelet.conf --root-dir $STATE/kubelet >$LOGS/kubelet.log 2>&1
  until_succeeds is_ready
  sync -f $STATE
  echo "-- kubelet of $(kubelet --version), containerd $(containerd --version | cut -d' ' -f3), CNI plugin ptp" \
    "$(dpkg-deb -f cni.deb Version), no kube-proxy; $(runc --version | sed -n 1p)"
}

[ "$1" = install ] || [ -f /run/up ] || fail "step $1 runs only on a machine of the benchmark"
"step_$1" "${@:2}"
