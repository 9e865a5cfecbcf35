# A template for three masters that run etcd and Kubernetes as systemd units, and that ssh reaches by their names:
#   trireme drill --commands commands.yaml --kubeconfig admin.conf --endpoints URL,URL,URL --plan
hosts:
  cp-1: {api: "https://cp-1.example.com:6443", zone: a}
  cp-2: {api: "https://cp-2.example.com:6443", zone: b}
  cp-3: {api: "https://cp-3.example.com:6443", zone: c}
faults:
  kill:
    start: ssh "$DRILL_HOST" sudo systemctl kill -s KILL etcd kube-apiserver kube-scheduler kube-controller-manager
    end: ssh "$DRILL_HOST" sudo systemctl start etcd kube-apiserver kube-scheduler kube-controller-manager
  freeze:
    start: ssh "$DRILL_HOST" sudo systemctl kill -s STOP etcd kube-apiserver kube-scheduler kube-controller-manager
    end: ssh "$DRILL_HOST" sudo systemctl kill -s CONT etcd kube-apiserver kube-scheduler kube-controller-manager
  restart:
    start: ssh "$DRILL_HOST" sudo systemctl restart etcd kube-apiserver kube-scheduler kube-controller-manager
