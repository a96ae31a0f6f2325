"""The Helm chart on a real API server, used as the Kubernetes guide describes. The test stands in for the kubelet and the storage driver."""
import json

import pytest

import api_server
from manual import printed, wait_until_equal

GUIDE = "docs/guides/kubernetes.md"
PODS = ["levada-0", "levada-1", "levada-2"]
READY = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with api_server.running(tmp_path_factory.mktemp("kubernetes")) as server:
        yield server


def provide_volumes(server):
    server.create({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
                   "allowVolumeExpansion": True,
                   "metadata": {"name": "disks", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}})
    for pod in PODS:
        server.create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": pod},
                       "spec": {"storageClassName": "disks", "capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"],
                                "csi": {"driver": "disks.example", "volumeHandle": pod}}})


def wait_for_pods(server, namespace, names):
    wait_until_equal(lambda: sorted(server.list("pods", namespace)), names, pause_seconds=1)


def identities(server, kind):
    return {name: item["metadata"]["uid"] for name, item in server.list(kind, "data").items()}


def test_a_cluster_installs_and_its_volumes_grow_without_a_restart(server):
    def claims():
        return [(claim["status"]["phase"], claim["spec"]["resources"]["requests"]["storage"]) for claim in server.list("pvc", "data").values()]

    def owners():
        return [owner["uid"] for pod in server.list("pods", "data").values() for owner in pod["metadata"].get("ownerReferences", [])]

    # The first line pushes the image, and the last one needs a running container.
    _, install, rollout, _ = printed(GUIDE, "helm install levada").splitlines()
    provide_volumes(server)
    server.run(install)
    wait_for_pods(server, "data", PODS)
    wait_until_equal(claims, [("Bound", "20Gi")] * 3, pause_seconds=1)

    for pod in PODS:
        server.run(f"kubectl -n data patch pod {pod} --subresource status -p '{json.dumps(READY)}'")
    server.run(rollout)
    wait_until_equal(lambda: server.list("pdb", "data")["levada"]["status"]["disruptionsAllowed"], 1, pause_seconds=1)
    before = identities(server, "pods"), identities(server, "pvc"), server.list("secrets", "data")["levada-join"]["data"]

    rejected = server.attempt("helm upgrade levada deploy/helm/levada --namespace data --reuse-values --set persistence.size=100Gi")
    assert "updates to statefulset spec for fields other than" in rejected.stderr

    server.run(printed(GUIDE, "patch pvc"))
    assert claims() == [("Bound", "100Gi")] * 3
    wait_until_equal(owners, [identities(server, "statefulsets")["levada"]] * 3, pause_seconds=1)
    server.run(rollout)
    assert (identities(server, "pods"), identities(server, "pvc"), server.list("secrets", "data")["levada-join"]["data"]) == before

    server.run("helm upgrade levada deploy/helm/levada --namespace data --reuse-values --set replicas=4")
    wait_until_equal(lambda: claims()[3:], [("Pending", "100Gi")], pause_seconds=1)


def test_workers_install_without_volumes(server):
    server.run(printed(GUIDE, "mode=workers"))
    wait_for_pods(server, "default", [f"connect-{pod}" for pod in PODS])
    assert server.list("pvc", "default") == {}
