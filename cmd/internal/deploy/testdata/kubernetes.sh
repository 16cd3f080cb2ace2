#!/usr/bin/env bash
# Starts a Kubernetes of one node in box.sh, with a DNS cache of 30 s. $BOX/images.tar has vipkv:latest and pause:1.
set -eu
[ "$(hostname)" = box ]
cd "$BOX"
mkdir -p cni "$HOME/.kube"
start() { "$@" >"$BOX/$1.log" 2>&1 & }

cat >containerd.toml <<EOF
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {bin_dir = "${CNI_PATH:-/usr/lib/cni}", conf_dir = "$BOX/cni"}
EOF
cat >cni/1.conflist <<EOF
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.77.1.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
EOF
start containerd -c containerd.toml
start etcd --data-dir etcd --unsafe-no-fsync

openssl genrsa -out accounts.key 2048
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" >tokens
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address 10.77.0.1 \
	--token-auth-file tokens --authorization-mode RBAC --service-account-{key,signing-key}-file=accounts.key \
	--service-account-issuer box --service-cluster-ip-range 10.77.2.0/24 --feature-gates PodTopologyLabelsAdmission=true
config=$HOME/.kube/config
cat >"$config" <<EOF
apiVersion: v1
kind: Config
current-context: box
contexts: [{name: box, context: {cluster: box, user: admin, namespace: db}}]
users: [{name: admin, user: {token: "$token"}}]
clusters: [{name: box, cluster: {server: "https://10.77.0.1:6443", certificate-authority: $BOX/certs/apiserver.crt}}]
EOF
chmod 600 "$config"
for _ in $(seq 90); do
	if kubectl get --raw /readyz >/dev/null 2>&1; then break; fi
	sleep 2
done
ctr -n k8s.io images import images.tar

start kube-controller-manager --kubeconfig "$config" --leader-elect=false --secure-port 0 \
	--root-ca-file certs/apiserver.crt --pvclaimbinder-sync-period 2s
start kube-scheduler --kubeconfig "$config" --leader-elect=false --secure-port 0
cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
oomScoreAdj: 0
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
volumePluginDir: $BOX/plugins
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
EOF
start kubelet --config kubelet.yaml --kubeconfig "$config" --node-ip 10.77.0.1 \
	--node-labels topology.kubernetes.io/region=eu,topology.kubernetes.io/zone=a
start kube-proxy --kubeconfig "$config" --proxy-mode nftables --conntrack-max-per-core 0 --oom-score-adj 0 --cluster-cidr 10.77.1.0/24
cat >Corefile <<EOF
.:53 {
  bind 10.77.0.1
  kubernetes cluster.local {
    kubeconfig $config box
    ttl 30
  }
  cache 30
}
EOF
start coredns
# Clients in the box resolve names as those in pods do.
printf 'search cluster.local\noptions ndots:5\n' >>/etc/resolv.conf
