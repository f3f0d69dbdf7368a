"""Make a one-node Kubernetes with kubeadm on the image's etcd, and update its operating system."""

from functools import partial

from services.lib.release.version import Version
from tests.containers import kubernetes_files
from tests.containers.kubernetes_files import VERSION, WEB
from tests.harness.scenario import ScenarioError, machines, wait_until
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import Log
from tests.harness.scenario.shell import succeed
from tests.harness.under_test import TREE
from tests.storage import metal_server
from tools.vm import VirtualMachine

_TIMEOUT_S = 2400.0
"""An emulated control plane takes many minutes to start."""
_POLL_S = 10.0
_MEMORY_MIB = 3072
_DISK_MIB = 8192
_SERVICE = "10.96.0.80"
_KUBECTL = "/opt/bin/kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout 5m"
_PROGRAMS = "[{name: bin, hostPath: /opt/bin, mountPath: /usr/local/bin, readOnly: true}]"
_ALONE = '[{name: leader-elect, value: "false"}]'

_PREPARE = f"""
tar -C /opt -xf /dev/disk/by-id/virtio-kubernetes
mkdir -p /etc/cni/net.d /etc/kubernetes/patches
cat >/etc/cni/net.d/10-bridge.conflist <<'END'
{{"cniVersion": "1.0.0", "name": "pods", "plugins": [{{"type": "bridge", "bridge": "cni0",
  "isDefaultGateway": true, "ipam": {{"type": "host-local", "subnet": "10.244.0.0/24"}}}}]}}
END
# The kubelet must not restart a component for being slow.
for name in kube-apiserver kube-controller-manager kube-scheduler; do
    cat >/etc/kubernetes/patches/$name.yaml <<END
spec: {{containers: [{{name: $name, livenessProbe: null, startupProbe: null}}]}}
END
done
cat >/etc/kubernetes/kubeadm.yaml <<'END'
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: 10.0.2.15}}
nodeRegistration:
  {{imagePullPolicy: Never, taints: [], ignorePreflightErrors: [ExternalEtcdVersion]}}
patches: {{directory: /etc/kubernetes/patches}}
skipPhases: [addon/coredns]
timeouts: {{controlPlaneComponentHealthCheck: 30m, kubeletHealthCheck: 10m, kubernetesAPICall: 10m}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v{VERSION}
encryptionAlgorithm: ECDSA-P256
etcd: {{external: {{endpoints: ["http://127.0.0.1:2379"]}}}}
apiServer: {{extraVolumes: {_PROGRAMS}}}
controllerManager: {{extraVolumes: {_PROGRAMS}, extraArgs: {_ALONE}}}
scheduler: {{extraVolumes: {_PROGRAMS}, extraArgs: {_ALONE}}}
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
END
systemctl enable --now etcd
systemctl start containerd
ctr --namespace k8s.io images import /opt/image.tar
"""

_DEPLOY = f"""
{_KUBECTL} create deployment web --image {WEB} -- busybox httpd -f -p 8080 -h /www
{_KUBECTL} create service clusterip web --clusterip {_SERVICE} --tcp 80:8080
"""
_DIAGNOSIS = "journalctl -b -n 40 -u kubelet -u containerd -u etcd; tail -n 15 /var/log/pods/*/*/*"


def run(context: Context) -> None:
    """Run the scenario."""
    log = context.log
    archive = context.work / "files.tar"
    first = context.release(["kubernetes"])
    log(f"get Kubernetes {VERSION}")
    binaries = kubernetes_files.download()
    kubernetes_files.write_archive(binaries, context.subject.file(TREE, "root.tar"), archive)
    (second,) = first.successors(context.work, 1)
    context.publish([first, second], deltas=False)
    device = f"virtio-blk-pci,drive={archive.stem},serial=kubernetes"
    drive = (*metal_server.drive(archive), "-device", device)
    setup = context.update_setup(memory=_MEMORY_MIB, disk_size=_DISK_MIB, qemu_args=drive)
    with setup.machine("kubernetes", fresh=True) as machine:
        log(f"{machines.wait_booted(machine)} is running")
        try:
            _serve_through_update(machine, second.version, log)
        except ScenarioError:
            log(machine.ssh("sudo sh 2>&1", stdin=_DIAGNOSIS.encode(), check=False).text)
            raise
    log("all steps passed")


def _serve_through_update(machine: VirtualMachine, target: Version, log: Log) -> None:
    as_root = partial(succeed, machine, timeout=_TIMEOUT_S)
    as_root("systemctl mask --now update-engine.timer")
    log(as_root("strakectl extension enable kubernetes"))
    as_root(_PREPARE)
    log("kubeadm init")
    as_root("PATH=$PATH:/opt/bin kubeadm init --config /etc/kubernetes/kubeadm.yaml")
    log("create a Deployment and a Service")
    as_root(_DEPLOY)
    _wait_for_service(machine)
    log("the Service answers")
    log(machines.update(machine, target))
    machines.expect_version(machines.reboot(machine), target)
    _wait_for_service(machine)
    log(f"{target} is running, and the Service answers again")


def _wait_for_service(machine: VirtualMachine) -> None:
    # The machine has no default route, and a packet needs a route to reach kube-proxy's rules.
    succeed(machine, f"ip route replace {_SERVICE} via 10.0.2.2")
    wait_until(
        lambda: "served by a pod" in machine.ssh(f"curl -sm 5 {_SERVICE}", check=False).text,
        "the Service answers",
        _TIMEOUT_S,
        interval=_POLL_S,
    )
