# A Kubernetes cluster with one node, whose components are plain processes. kube-router enforces NetworkPolicy.

node_ip=10.213.0.1
pki=/etc/kubernetes/pki
cri=/run/cri/containerd.sock

load_image() { docker save "$1" | ctr --address "$cri" --namespace k8s.io images import - >/dev/null; }

start_kubernetes() {
  export PATH=$DEPLOY_KUBERNETES/bin:$DEPLOY_KUBE_ROUTER:$PATH
  # Docker drops forwarded packets.
  iptables --policy FORWARD ACCEPT
  start_control_plane
  start_runtime
  start_node
  create_volumes
  # A cluster is of no use if its runtime cannot start a pod.
  await kubectl run probe --image=pause:local --image-pull-policy=Never --overrides='{"spec":{"terminationGracePeriodSeconds":0}}'
  kubectl wait --for=condition=Ready --timeout=300s pod/probe >/dev/null
  kubectl delete pod probe >/dev/null
}

start_control_plane() {
  rm -rf /etc/kubernetes
  for phase in 'certs all' 'kubeconfig super-admin'; do
    kubeadm init phase $phase --apiserver-advertise-address $node_ip --kubernetes-version "$(kubeadm version -o short)" >"$DEPLOY_LOGS/kubeadm.log" 2>&1
  done
  daemon etcd --data-dir /var/lib/etcd --unsafe-no-fsync
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $node_ip --service-cluster-ip-range 10.96.0.0/16 \
    --authorization-mode RBAC --client-ca-file $pki/ca.crt --tls-cert-file $pki/apiserver.crt --tls-private-key-file $pki/apiserver.key \
    --kubelet-client-certificate $pki/apiserver-kubelet-client.crt --kubelet-client-key $pki/apiserver-kubelet-client.key \
    --kubelet-preferred-address-types InternalIP --service-account-issuer engines \
    --service-account-key-file $pki/sa.pub --service-account-signing-key-file $pki/sa.key
  await kubectl get --raw /readyz
  # A test registers nodes that have no kubelet, and so send no heartbeats.
  daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --node-monitor-grace-period 24h \
    --root-ca-file $pki/ca.crt --service-account-private-key-file $pki/sa.key
  daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

start_runtime() {
  mkdir -p /run/cri/cni
  cat >/run/cri/cni/pods.conflist <<EOF
{
  "cniVersion": "0.4.0",
  "name": "pods",
  "plugins": [{
    "type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true,
    "ipam": { "type": "host-local", "subnet": "10.244.0.0/16", "routes": [{ "dst": "0.0.0.0/0" }] }
  }]
}
EOF
  cat >/run/cri/config.toml <<EOF
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "pause:local"
  restrict_oom_score_adj = true
  disable_apparmor = true
  cni = { bin_dir = "$DEPLOY_KUBERNETES/lib/cni", conf_dir = "/run/cri/cni" }
EOF
  daemon containerd --config /run/cri/config.toml --address $cri --root /var/lib/cri --state /run/cri/state
  await ctr --address $cri version
  # Like the real pause program, it reaps the orphans of a pod that shares its process ids.
  printf '%s\n' "FROM $(sed -n 's/^ARG BASE_IMAGE=//p' deploy/Dockerfile)" \
    'ENTRYPOINT ["bash", "-c", "trap exit TERM; while :; do sleep infinity & wait; done"]' | docker build --quiet -t pause:local - >/dev/null
  load_image pause:local
}

start_node() {
  # The kubelet would change these settings of the whole machine, and starts only if it reads its own values.
  for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    local file=/run/${setting#*/}
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
  done
  cat >/run/kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$cri
authentication: { x509: { clientCAFile: $pki/ca.crt }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
cgroupDriver: cgroupfs
clusterDNS: [$node_ip]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
featureGates: { KubeletInUserNamespace: true }
localStorageCapacityIsolation: false
# The disk is the host's, and an image that was collected could not be pulled again.
evictionHard: { memory.available: 100Mi }
imageGCHighThresholdPercent: 100
maxOpenFiles: $(ulimit -Hn)
oomScoreAdj: $(cat /proc/self/oom_score_adj)
EOF
  daemon kubelet --config /run/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip $node_ip
  daemon kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 \
    --oom-score-adj "$(cat /proc/self/oom_score_adj)"
  # As in kubeadm's clusters, the old address of a replaced pod is cached for 30 s.
  cat >/run/Corefile <<EOF
. {
  bind $node_ip
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG
    ttl 30
  }
  cache 30
}
EOF
  daemon coredns -conf /run/Corefile
  echo "nameserver $node_ip" >/etc/resolv.conf
  await kubectl wait --for=condition=Ready node/engines
  daemon kube-router --kubeconfig "$KUBECONFIG" --run-router=false --run-service-proxy=false --enable-cni=false \
    --service-cluster-ip-range 10.96.0.0/16
  await iptables --list-rules KUBE-ROUTER-FORWARD
}

# A default storage class. A volume serves one claim and is never reused.
create_volumes() {
  {
    cat <<EOF
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: local, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
EOF
    for number in {1..24}; do
      mkdir -p "/var/lib/volumes/$number"
      cat <<EOF
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-$number }
spec:
  storageClassName: local
  capacity: { storage: 100Gi }
  accessModes: [ReadWriteOnce]
  local: { path: /var/lib/volumes/$number }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }] } }
EOF
    done
  } | kubectl create -f - >/dev/null
}
