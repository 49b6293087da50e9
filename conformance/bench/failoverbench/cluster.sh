#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# cluster.sh TOOLS STATE RELEASE LAST_RELEASE: runs a one-node Kubernetes cluster with the images of two releases, until SIGTERM or the end of
# standard input. It has its own user, network, mount, PID and cgroup namespaces, and changes no setting of the host. It needs
# root, cgroup v1, micromamba and Debian's apt; it downloads its programs into TOOLS.
# When it prints "ready", enter it with: nsenter -t $(cat STATE/pid) -U -n -m -p -u env KUBECONFIG=STATE/kubeconfig COMMAND
set -eu
tools=$1 state=$2 release=$3 last_release=$4
node=10.200.0.1
PATH=$tools/env/bin:$tools/deb/usr/bin:$tools/deb/usr/sbin:$tools/deb/sbin:$PATH

die() {
	echo "This machine cannot run Kubernetes: $*" >&2
	exit 1
}

fetch_tools() {
	[ -x "$tools/env/bin/kubelet" ] || micromamba create -q -y -p "$tools/env" -c conda-forge etcd kubernetes-helm=4.2.0 \
		kubernetes-server=1.34.3 kubernetes-node=1.34.3 kubernetes-client=1.34.3 >&2
	[ -x "$tools/helm3/bin/helm" ] || micromamba create -q -y -p "$tools/helm3" -c conda-forge kubernetes-helm=3.19.0 >&2
	[ ! -d "$tools/deb" ] || return 0
	mkdir "$state/apt"
	(cd "$state/apt" && apt-get -qq download containerd runc containernetworking-plugins busybox-static dnsmasq-base nftables \
		libnetfilter-conntrack3 libnfnetlink0 libnftables1 libnftnl11 libjansson4 libedit2 >&2)
	for package in "$state"/apt/*.deb; do dpkg -x "$package" "$state/apt/deb"; done
	mv "$state/apt/deb" "$tools/deb"
}

# write_image RELEASE NAME: the Dockerfile's second stage without a container engine. The pods' sandbox has the same layer.
# The image's tags are NAME and the release's version.
write_image() {
	local root=$state/image/root home=/home/rocketmq/rocketmq-5.5.0 layer version
	version=$("$1/bin/rocketd" --version | grep -oE '[0-9]+(\.[0-9]+){2}' | head -n 1)
	sh packaging/image/layout.sh "$1" "$root"
	cp "$tools/deb/bin/busybox" "$root/bin/"
	mkdir -m 1777 "$root/tmp"
	for applet in $("$root/bin/busybox" --list); do [ -e "$root/bin/$applet" ] || ln -s busybox "$root/bin/$applet"; done
	tar -C "$root" -cf "$state/image/layer.tar" .
	layer='"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:'$(sha256sum <"$state/image/layer.tar" | cut -c1-64)'"]}'
	echo '{'"$layer"',"config":{"User":"3000","WorkingDir":"'$home'/bin","Entrypoint":["/entrypoint.sh"],"Cmd":["standalone"],
		"Env":["ROCKETMQ_HOME='$home'","ROCKETD_LOG_STDOUT=true","PATH='$home'/bin:/usr/local/bin:/bin"]}}' >"$state/image/rocketd.json"
	echo '{'"$layer"',"config":{"User":"65534","Entrypoint":["/bin/sleep","99999999"]}}' >"$state/image/pause.json"
	echo '[{"Config":"rocketd.json","RepoTags":["rocketd:'"$2"'","rocketd:'"$version"'"],"Layers":["layer.tar"]},
		{"Config":"pause.json","RepoTags":["localhost/pause:test"],"Layers":["layer.tar"]}]' >"$state/image/manifest.json"
	tar -C "$state/image" -cf "$state/$2.tar" manifest.json rocketd.json pause.json layer.tar
	rm -rf "$state/image"
}

# enter_namespaces runs this script again as process 1, in cgroups below the caller's, whose limits still apply.
enter_namespaces() {
	cgroups=$(awk -F: -v own="kubernetes$$" '{sub("name=", "", $2); print "/sys/fs/cgroup/" ($2 ? $2 : "unified") $3 "/" own}' /proc/self/cgroup)
	# shellcheck disable=SC2086
	mkdir $cgroups || die "cannot create cgroups."
	trap 'kill -KILL $child 2>/dev/null || :; sleep 3; find $cgroups -depth -type d -exec rmdir {} +' EXIT
	trap exit TERM INT
	(
		for cgroup in $cgroups; do
			for file in cpuset.cpus cpuset.mems; do [ ! -f "$cgroup/$file" ] || cat "$cgroup/../$file" >"$cgroup/$file"; done
			echo $BASHPID >"$cgroup/cgroup.procs"
		done
		[ ! -w /sys/fs/cgroup/cpu ] || echo 16384 >"$(echo "$cgroups" | grep /cpu/)/cpu.shares" # or all pods together get the share of one process
		exec unshare -U sh -c 'until grep -q . /proc/self/uid_map; do sleep 0.1; done; exec unshare -nmpuiCf --mount-proc --kill-child bash "$@"' - "$0" "$@"
	) <&0 &
	child=$!
	while [ "$(readlink /proc/$child/ns/user)" = "$(readlink /proc/$$/ns/user)" ]; do sleep 0.1; done
	for map in gid_map uid_map; do echo 0 0 65536 >/proc/$child/$map || die "no user namespace."; done
	until pgrep -x -P $child bash >"$state/pid"; do kill -0 $child && sleep 0.1 || die "no private namespaces."; done
	wait $child
}

isolate() {
	hostname node
	# A kubelet sets vm.overcommit_memory and kernel.panic for the whole host, unless they are read-only. net/ is the namespace's own.
	for dir in vm kernel fs; do mount --bind -o ro /proc/sys/$dir /proc/sys/$dir; done
	for file in vm/overcommit_memory kernel/panic; do [ ! -w /proc/sys/$file ] || die "/proc/sys/$file is still writable."; done
	mount -t sysfs -o ro sys /sys
	mount -t tmpfs cgroup /sys/fs/cgroup
	for controller in $(cut -d: -f2 /proc/self/cgroup); do
		mkdir "/sys/fs/cgroup/${controller#name=}"
		mount -t cgroup -o "${controller/#name=/none,name=}" cgroup "/sys/fs/cgroup/${controller#name=}"
	done
	mount -t tmpfs run /run
	mount --bind lib /var/lib
	mount --bind log /var/log
	echo "nameserver $node" >resolv.conf && mount --bind resolv.conf /etc/resolv.conf
	printf '127.0.0.1 localhost\n%s node\n' $node >hosts && mount --bind hosts /etc/hosts
	mount --make-rshared /
	# The network namespace "outside" reaches only the node's address.
	ip link set lo up
	ip netns add outside
	ip link add node0 type veth peer name eth0 netns outside
	ip addr add $node/24 dev node0 && ip link set node0 up && ip route add 10.96.0.0/16 dev node0
	ip -n outside addr add 10.200.0.2/24 dev eth0 && ip -n outside link set eth0 up && ip -n outside link set lo up
}

configure() {
	local token
	openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:$node,IP:10.96.0.1 -keyout key.pem -out cert.pem 2>/dev/null
	token=$(openssl rand -hex 16)
	echo "$token,admin,1,system:masters" >tokens.csv
	install -m 600 /dev/stdin kubeconfig <<-END
		---
		{apiVersion: v1, kind: Config, current-context: t, contexts: [{name: t, context: {cluster: t, user: t}}], users: [{name: t, user: {token: "$token"}}],
		 clusters: [{name: t, cluster: {server: "https://$node:6443", certificate-authority: $state/cert.pem}}]}
	END
	cat >cni/pods.conflist <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
		 "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
	END
	cat >containerd.toml <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:test"
		restrict_oom_score_adj = true
		disable_apparmor = true
		cni = {bin_dir = "$tools/deb/usr/lib/cni", conf_dir = "$state/cni"}
	END
	cat >kubelet.yaml <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		featureGates: {KubeletInUserNamespace: true} # the rootless mode, which tolerates read-only sysctls
		containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		failCgroupV1: false
		oomScoreAdj: 0
		maxOpenFiles: $(ulimit -Hn)
		volumePluginDir: $state/plugins
		evictionHard: {nodefs.available: 1Gi}
		imageGCHighThresholdPercent: 100
		clusterDNS: [$node]
		clusterDomain: cluster.local
	END
}

start() { "$@" >"log/$1.log" 2>&1 & }

# await COMMAND: repeats a command for up to five minutes.
await() {
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt 300 ] || die "$* still fails; see $state/log."
		sleep 1
	done
}

# serve_names DNSMASQ_PID: the cluster's DNS. The chart has no headless Service.
serve_names() {
	kubectl get services -A --watch -o name | while read -r _; do
		while read -r -t 0.1 _; do :; done
		kubectl get services -A -o go-template='{{range .items}}{{.spec.clusterIP}} {{.metadata.name}}.{{.metadata.namespace}}.svc.cluster.local{{"\n"}}{{end}}' >names.new
		mv names.new names && kill -HUP "$1"
	done
}

if [ $$ != 1 ]; then
	[ "$(id -u)" = 0 ] || die "it needs root."
	[ "$(uname -m)" = x86_64 ] && [ -d /sys/fs/cgroup/memory ] || die "it needs x86_64 and cgroup v1."
	mkdir -p "$tools" "$state"/{lib,log,cni,volumes}
	fetch_tools
	write_image "$last_release" latest # the tag that a test's sidecar uses
	write_image "$release" checkout
	enter_namespaces "$@"
	exit
fi

export HOME=$state KUBECONFIG=$state/kubeconfig LD_LIBRARY_PATH=$tools/deb/usr/lib/x86_64-linux-gnu
cd "$state"
isolate
configure
start etcd --data-dir etcd --unsafe-no-fsync
start containerd --config containerd.toml
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $node --bind-address $node --tls-cert-file cert.pem --tls-private-key-file key.pem \
	--token-auth-file tokens.csv --service-account-key-file key.pem --service-account-signing-key-file key.pem --service-account-issuer test \
	--service-cluster-ip-range 10.96.0.0/16 --kubelet-preferred-address-types InternalIP --authorization-mode RBAC
await kubectl get --raw /readyz
for image in latest checkout; do ctr -n k8s.io images import $image.tar >&2; done
start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file cert.pem --flex-volume-plugin-dir plugins
start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $node
start kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --cluster-cidr 10.244.0.0/24 --oom-score-adj 0 \
	--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
start dnsmasq -d -C /dev/null --no-resolv --no-hosts --local=/#/ --addn-hosts="$state/names"
start serve_names $!
# The claims of this class can grow, but no driver resizes their local volumes.
kubectl create -f - >/dev/null <<-END
	---
	{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, allowVolumeExpansion: true,
	 metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}
END
for i in $(seq 40); do
	mkdir "volumes/$i"
	echo "---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume$i}, spec: {capacity: {storage: 200Gi}, accessModes: [ReadWriteOnce], local: {path: $state/volumes/$i},
 storageClassName: local, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}"
done | kubectl create -f - >/dev/null
await kubectl wait node/node --for condition=Ready
await kubectl get serviceaccount default
echo ready
cat >/dev/null
